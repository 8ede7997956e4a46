import { writeFileSync } from 'node:fs'
import { sql } from 'holdfast'
import { checkUpgrade, createAdmin } from 'holdfast/admin'
import { describe, expect, it } from 'vitest'
import { tempFolder } from '#support/files'
import { until } from '#support/wait'
import { deferred } from '../../../src/core/time/deferred.ts'
import { latestTick, nextTick } from '../../../src/work/schedules/ticks.ts'
import { holdfast } from '../../cli/run.ts'
import { quick, startWorker, stores, untilParked } from '../stores.ts'

describe.each(stores)('operating sagas on $name', ({ name, open }) => {
  const address = (at: string) => (name === 'sqlite' ? `sqlite:${at}` : at)

  it('the CLI shows why a saga is stuck, and resolves it with retry, skip or compensate', async () => {
    await using opened = await open()
    const { hf, store } = opened
    const cli = (...args: string[]) => holdfast(['sagas', ...args, '--store', address(opened.at)])
    let closed = true
    const log: string[] = []
    const order = hf.saga('order', async (s, how: string) => {
      await s.step('hold', () => {}, { compensate: () => void log.push(`compensate ${how}`) })
      const f = await s.pivot('pay', () => 7)
      return f.step(
        'ship',
        () => {
          if (closed) throw new Error('the gate is closed')
          return 'shipped'
        },
        { retry: { maxAttempts: 2, ...quick } },
      )
    })
    await using _worker = await startWorker(hf, [order])
    const handles = await Promise.all(
      ['retry', 'skip', 'back'].map((how) => order.start(hf, how, { id: how })),
    )
    for (const handle of handles) await expect(handle.result()).rejects.toMatchObject({ code: 'WORK_STUCK' })
    const shown = await cli('show', 'retry')
    expect(shown.out).toContain('Step "ship" failed: the gate is closed')
    expect(shown.out).toMatch(
      /✓ {2}hold[\s\S]*▲ {2}pay \(pivot\) → 7[\s\S]*✗ {2}ship: started; 2 failed attempts, the last: .*the gate is closed/,
    )
    expect((await cli('list', '--state', 'stuck', '--json')).json().sagas.length).toBe(3)
    // If one id is invalid, the command fails before it changes any of the other sagas.
    const stuckId = (await cli('list', '--state', 'stuck', '--json')).json().sagas[0].id
    for (const command of ['retry', 'cancel']) {
      const { code, err } = await cli(command, stuckId, 'nowhere')
      expect([code, err]).toEqual([
        1,
        expect.stringMatching(
          /\nholdfast: (there is no work with the id "nowhere"|saga ".*" is stuck, not scheduled)/,
        ),
      ])
    }
    expect((await cli('cancel', 'nowhere')).err).toContain(
      'holdfast: there is no work with the id "nowhere"; if it has finished, it may have expired',
    )
    expect((await cli('list', '--state', 'stuck', '--json')).json().sagas.length).toBe(3)
    expect((await cli('retry', '--all', '--dry-run')).out).toContain(
      'would have requested a retry of 3 sagas',
    )
    expect((await cli('skip', 'skip', '--result', '"by hand"')).code).toBe(0)
    expect(await handles[1]?.result()).toBe('by hand')
    expect((await cli('compensate', 'back', '--accept-risk')).code).toBe(0)
    await expect(handles[2]?.result()).rejects.toMatchObject({ code: 'WORK_CANCELLED' })
    expect(log).toEqual(['compensate back'])
    closed = false
    expect((await cli('retry', 'retry')).code).toBe(0)
    expect(await handles[0]?.result()).toBe('shipped')
    expect(await cli('retry', 'retry')).toMatchObject({
      code: 1,
      out: expect.stringContaining('is completed'),
    })
    expect((await cli('show', 'nobody')).err).toContain('there is no work with the id')
    expect((await cli('purge', '--all')).out).toBe('removed 3 sagas\n')
    const [left] = await store.query<{ n: unknown }>(
      sql`select count(*) as n from ${store.table('work_call')}`,
    )
    expect(Number(left?.n)).toBe(0)
  })

  it('the CLI shows the reason for a wait, and can signal, rewind and cancel a saga', async () => {
    await using opened = await open()
    const { hf } = opened
    const cli = (...args: string[]) => holdfast(['sagas', ...args, '--store', address(opened.at)])
    let runs = 0
    const ask = hf.saga('ask', async (s) => {
      const first = await s.step('first', () => (runs += 1))
      const answer = await (s.receive('answer') as Promise<number>)
      return [first, answer]
    })
    await using _worker = await startWorker(hf, [ask])
    const handle = await ask.start(hf, undefined, { id: 'q' })
    await untilParked(handle)
    expect((await cli('show', 'q')).out).toContain('It is waiting for signal "answer"')
    expect((await cli('signal', 'q', 'answer', '42')).code).toBe(0)
    expect(await handle.result()).toEqual([1, 42])
    expect((await cli('retry', 'q', '--from', 'answer')).code).toBe(0)
    expect(await handle.result()).toEqual([1, 42])
    expect(await cli('retry', 'q', '--from', 'first')).toMatchObject({
      code: 1,
      out: expect.stringContaining('"first"'),
    })
    expect((await cli('retry', 'q', '--from', 'frist')).out).toContain('its calls are "first", "answer"')
    expect((await cli('retry', '--all', '--accept-repeat', 'first')).code).toBe(64)
    const accepted = ['--accept-repeat', 'first', '--accept-repeat', 'other']
    expect((await cli('retry', 'q', '--from', 'first', ...accepted)).code).toBe(0)
    expect(await handle.result()).toEqual([2, 42])
    await ask.start(hf, undefined, { id: 'c' })
    expect((await cli('cancel', 'c')).code).toBe(0)
    await expect(ask.get('c').result()).rejects.toMatchObject({ code: 'WORK_CANCELLED' })
    expect((await cli('list')).out).toMatch(/^1 completed, 1 cancelled\n/)
  })

  it('checkUpgrade reports incompatible code, and deploying that code makes the saga stuck', async () => {
    await using opened = await open()
    const { hf } = opened
    const old = hf.saga('grow', async (s, input: { n: number }) => {
      await s.step('one', input, () => 1)
      await s.receive('go')
      return 'old'
    })
    {
      await using _worker = await startWorker(hf, [old])
      const handle = await old.start(hf, { n: 1 }, { id: 'g' })
      await untilParked(handle)
    }
    const renamed = hf.saga('grow', async (s, input: { n: number }) => {
      await s.step('uno', input, () => 1)
      await s.receive('go')
      return 'new'
    })
    const otherInput = hf.saga('grow', async (s, input: { n: number }) => {
      await s.step('one', { n: input.n + 1 }, () => 1)
      await s.receive('go')
      return 'new'
    })
    const shorter = hf.saga('grow', async () => 'new')
    const patched = hf.saga('grow', async (s, input: { n: number }) => {
      await s.step('one', input, () => 1)
      await s.receive('go')
      if (s.patched('two')) await s.step('two', () => 2)
      return 'new'
    })
    for (const [code, text] of [
      [renamed, '- journal: step "one"\n+ code:    step "uno"'],
      [otherInput, '- journal: step "one"\n+ code:    step "one" with a different input'],
      [shorter, '- journal: step "one"\n+ code:    no such call'],
    ] as const) {
      expect((await checkUpgrade(hf, [code])).problems).toEqual([
        { id: 'g', name: 'grow', state: 'waiting', problem: expect.stringContaining(text) },
      ])
    }
    expect(await checkUpgrade(hf, [patched])).toEqual({ checked: 1, problems: [] })
    {
      await using _worker = await startWorker(hf, [renamed])
      await renamed.get('g').signal('go')
      await until(async () => (await createAdmin(hf).workItem('g'))?.why.includes('code: step "uno"'))
    }
    await using _worker = await startWorker(hf, [patched])
    expect(await patched.get('g').result()).toBe('new')
  })

  it('total and per-key concurrency limits hold across two runners', async () => {
    await using opened = await open()
    const { hf } = opened
    let running = 0
    let most = 0
    const perKey = new Map<string, number>()
    let mostPerKey = 0
    const limited = hf.saga(
      'limited',
      async (s, key: string) => {
        await s.step('work', async () => {
          running += 1
          perKey.set(key, (perKey.get(key) ?? 0) + 1)
          most = Math.max(most, running)
          mostPerKey = Math.max(mostPerKey, perKey.get(key) ?? 0)
          await new Promise((resolve) => setTimeout(resolve, 15))
          running -= 1
          perKey.set(key, (perKey.get(key) ?? 0) - 1)
        })
      },
      { concurrency: 3, key: (key) => key, concurrencyPerKey: 1 },
    )
    await using _a = await startWorker(hf, [limited])
    await using _b = await startWorker(hf, [limited])
    const handles = await Promise.all(
      Array.from({ length: 12 }, (_, i) => limited.start(hf, `k${i % 4}`, { id: `l${i}` })),
    )
    await Promise.all(handles.map((handle) => handle.result()))
    expect(most).toBeLessThanOrEqual(3)
    expect(mostPerKey).toBe(1)
  })

  it('sagas above the rate limit wait for the next window', async () => {
    await using opened = await open()
    const { hf } = opened
    const times: number[] = []
    const rated = hf.saga('rated', async (s) => s.step('work', () => void times.push(performance.now())), {
      rate: { limit: 2, perMs: 300 },
    })
    await using _worker = await startWorker(hf, [rated])
    const before = performance.now()
    const handles = await Promise.all(Array.from({ length: 5 }, () => rated.start(hf, undefined)))
    await Promise.all(handles.map((handle) => handle.result()))
    times.sort((a, b) => a - b)
    // Measure from `before`, because the first rate window cannot have begun earlier.
    expect((times[2] as number) - before).toBeGreaterThan(290)
    expect((times[4] as number) - before).toBeGreaterThan(590)
  })

  it('sagas with a higher priority run first, and delayed sagas wait', async () => {
    await using opened = await open()
    const { hf } = opened
    const order: string[] = []
    const gate = deferred<void>()
    const job = hf.saga('job', async (s) =>
      s.step('work', () => (s.sagaId === 'first' ? gate.promise : void order.push(s.sagaId))),
    )
    await using _worker = await startWorker(hf, [job], { concurrency: 1 })
    await job.start(hf, undefined, { id: 'first' })
    await job.start(hf, undefined, { id: 'low' })
    await job.start(hf, undefined, { id: 'high', priority: 5 })
    // This saga starts last, so that it is due last however long the other starts take.
    const before = performance.now()
    await job.start(hf, undefined, { id: 'later', delayMs: 600 })
    gate.resolve()
    await Promise.all(['later', 'low', 'high'].map((id) => job.get(id).result()))
    expect(order).toEqual(['high', 'low', 'later'])
    expect(performance.now() - before).toBeGreaterThan(590)
  })

  it('a recurring saga starts once per tick even with two runners', async () => {
    await using opened = await open()
    const { hf } = opened
    const ticks: string[] = []
    const tick = hf.saga('tick', async (s, at: Date) =>
      s.step('note', () => void ticks.push(at.toISOString())),
    )
    const schedule = hf.cron('every second', '* * * * * *', tick)
    await using _a = await startWorker(hf, [schedule])
    await using _b = await startWorker(hf, [schedule])
    await until(() => ticks.length >= 2)
    expect(new Set(ticks).size).toBe(ticks.length)
  })

  it('a recurring saga starts only for the latest of several missed ticks', async () => {
    await using opened = await open()
    const { hf, store } = opened
    const ticks: string[] = []
    const tick = hf.saga('tick', async (s, at: Date) =>
      s.step('note', () => void ticks.push(at.toISOString())),
    )
    const schedule = hf.cron('yearly', '0 0 1 1 *', tick)
    const missedSince = Date.UTC(2000, 5, 1)
    await store.execute(
      sql`insert into ${store.table('work_schedule')} (name, last_tick_ms, cron, timezone) values ('yearly', ${missedSince}, '0 0 1 1 *', 'UTC')`,
    )
    await using _a = await startWorker(hf, [schedule])
    await using _b = await startWorker(hf, [schedule])
    await until(() => ticks.length > 0)
    const lastMs = await until(async () => {
      const [row] = await store.query<{ ms: number }>(
        sql`select last_tick_ms as ms from ${store.table('work_schedule')}`,
      )
      return Number(row?.ms) > missedSince ? Number(row?.ms) : undefined
    })
    expect(ticks).toEqual([new Date(lastMs).toISOString()])
    expect(Date.now() - Date.parse(ticks[0] as string)).toBeLessThan(366 * 86_400_000)
  })

  it('check-upgrade loads a module and exits with status 1 if a saga would break', async () => {
    await using opened = await open()
    const { hf } = opened
    using folder = tempFolder('module')
    const file = folder.file('sagas.mjs')
    writeFileSync(
      file,
      `const saga = { name: 'm', options: {}, code: (s) => s.step('b', () => 1) }
       export const one = { [Symbol.for('holdfast.work')]: { definition: saga } }`,
    )
    const m = hf.saga('m', async (s) => {
      await s.step('a', () => 1)
      await s.receive('go')
    })
    await using _worker = await startWorker(hf, [m])
    const handle = await m.start(hf, undefined, { id: 'x' })
    await untilParked(handle)
    const { code, out } = await holdfast([
      'sagas',
      'check-upgrade',
      '--module',
      file,
      '--store',
      address(opened.at),
    ])
    expect(code).toBe(1)
    expect(out).toContain('+ code:    step "b"')
    expect(out).toContain('1 saga replayed, 1 would break')
  })
})

it('ticks follow the time zone', () => {
  const after = new Date('2026-03-28T12:00:00Z')
  expect(nextTick('0 9 * * *', 'Europe/Berlin', after)?.toISOString()).toBe('2026-03-29T07:00:00.000Z')
})

it.each([
  ['no tick was missed', '0 3 * * *', '2026-05-01T03:00:00Z', '2026-05-01T12:00:00Z', undefined],
  [
    'one tick was missed',
    '0 3 * * *',
    '2026-05-01T03:00:00Z',
    '2026-05-02T03:00:00Z',
    '2026-05-02T03:00:00.000Z',
  ],
  [
    'one tick per second was missed for months',
    '* * * * * *',
    '2026-01-01T00:00:00Z',
    '2026-05-02T03:00:05Z',
    '2026-05-02T03:00:05.000Z',
  ],
  [
    'ticks are rare and the latest was long ago',
    '0 0 1 1 *',
    '2020-06-01T00:00:00Z',
    '2026-12-31T00:00:00Z',
    '2026-01-01T00:00:00.000Z',
  ],
])('the latest tick is found if %s', (_, cron, last, now, expected) => {
  expect(latestTick({ cron }, Date.parse(last), Date.parse(now))?.toISOString()).toBe(expected)
})
