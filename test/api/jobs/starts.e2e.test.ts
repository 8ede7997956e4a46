/** What a start does if its id or key is in use, when it is due, and how many jobs start at once. */
import { setTimeout as sleep } from 'node:timers/promises'
import { defineSagaReplies, sql } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { advance } from 'holdfast/testing'
import pg from 'pg'
import * as v from 'valibot'
import { describe, expect, it, vi } from 'vitest'
import { storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { deferred } from '../../../src/core/time/deferred.ts'
import { holdfast } from '../../cli/run.ts'
import { freshShop } from '../messages/shop.ts'

const HOUR = 3_600_000
const inHours = (hours: number) => new Date(Date.now() + hours * HOUR)
const range = (length: number) => Array.from({ length }, (_, i) => i)

describe.each(storeKinds)('starting a job on %s', (kind) => {
  async function scene(options?: object) {
    const shop = await freshShop(kind)
    const sent: unknown[] = []
    const job = shop.hf.job('remind', (input: unknown) => void sent.push(input), options)
    return { ...shop, job, sent, worker: shop.hf.worker([job]), admin: createAdmin(shop.hf) }
  }

  it('reports in isNew whether the job was created or already existed', async () => {
    const { hf, job, worker } = await scene()
    const start = async () => (await job.start(hf, 1, { id: 'a' })).isNew
    expect([await start(), await start()]).toEqual([true, false])
    await worker.start()
    await job.get('a').result()
    expect([await start(), (await job.start(hf, 1)).isNew]).toEqual([false, true])
    expect((await hf.transaction((tx) => job.start(tx, 1, { id: 'a' }))).isNew).toBe(false)
  })

  it.each(['one transaction', 'two calls'])(
    'reschedules a job that was cancelled before it began, in %s',
    async (form) => {
      const { hf, job, worker, sent } = await scene()
      const first = await job.start(hf, 'old', { id: 'a', delayMs: HOUR })
      expect(await first.state()).toBe('scheduled')
      const move = async (tx?: Parameters<Parameters<typeof hf.transaction>[0]>[0]) => [
        await first.cancel(tx ?? hf),
        (await job.start(tx ?? hf, 'new', { id: 'a', delayMs: 3 * HOUR })).isNew,
      ]
      expect(await (form === 'two calls' ? move() : hf.transaction(move))).toEqual([true, true])
      await advance(worker, 2 * HOUR)
      expect(sent).toEqual([])
      await advance(worker, 2 * HOUR)
      expect(sent).toEqual(['new'])
    },
  )

  it('keeps the old job if rescheduling rolls back, and does not free the id of a job that had begun', async () => {
    const { hf, job, worker, sent } = await scene()
    const failing = hf.job('failing', () => Promise.reject(new Error('down')), {
      retry: { initialDelayMs: HOUR },
    })
    const first = await job.start(hf, 'old', { id: 'a', delayMs: HOUR })
    const moved = hf.transaction(async (tx) => {
      await first.cancel(tx)
      await job.start(tx, 'new', { id: 'a' })
      throw new Error('rolled back')
    })
    await expect(moved).rejects.toThrow('rolled back')
    await advance(worker, 2 * HOUR)
    expect(sent).toEqual(['old'])
    const begun = await failing.start(hf, undefined, { id: 'b' })
    await hf.worker([failing]).drain()
    await begun.cancel()
    await hf.worker([failing]).drain()
    expect([await begun.state(), (await failing.start(hf, undefined, { id: 'b' })).isNew]).toEqual([
      'cancelled',
      false,
    ])
  })

  it('is skipped until the job with the same unique key has finished, and operators can list jobs by that key', async () => {
    const { url, hf, job, worker, sent, admin } = await scene({
      uniqueKey: (text: string) => text.split(' ')[0],
    })
    const handles = await Promise.all(range(5).map(() => job.start(hf, 'ada 1', { delayMs: HOUR })))
    expect([new Set(handles.map(({ id }) => id)).size, handles.filter(({ isNew }) => isNew).length]).toEqual([
      1, 1,
    ])
    expect((await job.start(hf, 'ada 2')).isNew).toBe(false)
    await job.start(hf, 'bob 1')
    await advance(worker, 2 * HOUR)
    expect((await job.start(hf, 'ada 3')).isNew).toBe(true)
    await worker.drain()
    expect(sent).toEqual(['bob 1', 'ada 1', 'ada 3'])
    const found = { key: 'ada', type: 'job' }
    expect((await admin.work({ filter: { key: 'ada' } }))?.items).toMatchObject([found, found])
    expect(
      (await holdfast(['jobs', 'list', '--key', 'bob', '--json', '--store', url])).json().jobs,
    ).toHaveLength(1)
  })

  it.each(['one transaction', 'two calls'])(
    'creates a new job if the running job with the same unique key was just cancelled (cancel and start in %s)',
    async (how) => {
      const { hf } = await freshShop(kind)
      const [begun, ended] = [deferred<void>(), deferred<void>()]
      async function work(version: number): Promise<number> {
        begun.resolve()
        if (version === 1) await ended.promise
        return version
      }
      const sync = hf.job('sync', work, { uniqueKey: () => 'ada' })
      await hf.worker([sync]).start()
      const old = await sync.start(hf, 1)
      await begun.promise
      const next = await (how === 'two calls'
        ? old.cancel().then(() => sync.start(hf, 2))
        : hf.transaction((tx) => old.cancel(tx).then(() => sync.start(tx, 2))))
      ended.resolve()
      expect([next.isNew, await next.result()]).toEqual([true, 2])
    },
  )

  it.each([
    ['a NUL', 'a\0'],
    ['401 characters', 'x'.repeat(401)],
    ['a promise', Promise.resolve('a')],
  ])('rejects a key with %s, and leaves the transaction usable', async (_, key) => {
    const { hf, job, sent, worker } = await scene({ key: (input: string) => (input === 'bad' ? key : '') })
    await hf.transaction(async (tx) => {
      await expect(async () => job.start(tx, 'bad')).rejects.toThrow(
        /^start of job "remind": the result of key/,
      )
      await job.start(tx, 'good')
    })
    await worker.drain()
    expect(sent).toEqual(['good'])
  })

  it('with a delay shows it as scheduled in the CLI, and "jobs retry" advises a new start if it was cancelled', async () => {
    const { url, hf, job } = await scene()
    const handle = await job.start(hf, 1, { id: 'a', delayMs: HOUR })
    const printed = async (...args: string[]) => {
      const { out, err } = await holdfast(['jobs', ...args, '--store', url])
      return (out + err).replace(/\s+/g, ' ')
    }
    expect(await printed('list')).toContain('a remind scheduled')
    expect(await printed('show', 'a')).toContain('state scheduled')
    await handle.cancel()
    expect(await printed('retry', 'a')).toContain('is cancelled, and has made no call; start it again')
  })

  it('accepts a date instead of a delay, and runs at once if it has passed', async () => {
    const { hf, orders, job, sent } = await scene()
    const on = defineSagaReplies(hf, 'replies')
    const late = (what: string) => () => void sent.push(what)
    const waits = hf.saga('waits', async (s, { name, when }: { name: string; when: number | Date }) => {
      await Promise.all([
        s.sleep('sleep', when).then(() => s.step('a', late(`${name} sleep`))),
        s.receive('never', { timeoutMs: when }).catch(() => s.step('b', late(`${name} receive`))),
        s
          .message('ask', orders, 'cancelled', { id: name, n: 1 }, { reply: { on, timeoutMs: when } })
          .catch(() => s.step('c', late(`${name} reply`))),
      ])
    })
    const consumer = orders.consumer('mail', {
      placed: (_, { id }) => void sent.push(`${id} event`),
      cancelled() {},
    })
    const worker = hf.worker([job, waits, consumer, on])
    const times = { negative: -HOUR, past: inHours(-1), future: inHours(2) }
    for (const [name, when] of Object.entries(times)) {
      await job.start(hf, `${name} job`, { delayMs: when })
      await waits.start(hf, { name, when })
      await hf.transaction((tx) => orders.publish(tx, 'placed', { id: name, n: 1 }, { delayMs: when }))
    }
    const allOf = (name: string) =>
      ['event', 'job', 'receive', 'reply', 'sleep'].map((what) => `${name} ${what}`)
    await worker.drain()
    await advance(worker, HOUR)
    expect(sent.splice(0).sort()).toEqual([...allOf('negative'), ...allOf('past')])
    await advance(worker, 1.1 * HOUR)
    expect(sent.sort()).toEqual(allOf('future'))
  })

  it.each([Number.NaN, new Date(Number.NaN), Number.POSITIVE_INFINITY, '5'])(
    'rejects the delay %s',
    async (delayMs) => {
      const { hf, orders, job } = await scene()
      const options = { delayMs } as never
      await expect(job.start(hf, 1, options)).rejects.toMatchObject({ code: 'CONFIG_INVALID' })
      const published = hf.transaction((tx) => orders.publish(tx, 'placed', { id: 'a', n: 1 }, options))
      await expect(published).rejects.toMatchObject({ code: 'CONFIG_INVALID' })
    },
  )

  it('with startMany handles ids and delays in the same way as a single start', async () => {
    const { hf, job, worker, sent } = await scene()
    await job.start(hf, 'old', { id: 'old' })
    await (await job.start(hf, 'cancelled', { id: 'moved', delayMs: HOUR })).cancel()
    const handles = await job.startMany(hf, [
      { input: 'old', id: 'old' },
      { input: 'moved', id: 'moved' },
      { input: 'twice', id: 'twice' },
      { input: 'twice', id: 'twice' },
      { input: 'later', delayMs: inHours(1) },
    ])
    expect(handles.map(({ isNew }) => isNew)).toEqual([false, true, true, false, true])
    expect(await job.startMany(hf, [])).toEqual([])
    await worker.drain()
    expect(sent.sort()).toEqual(['moved', 'old', 'twice'])
  })

  it.each([
    ['PAYLOAD_INVALID', { input: 7 }],
    ['CONFIG_INVALID', { input: 'a', priority: -1 }],
    ['CONFIG_INVALID', { input: 'throws' }],
    ['WORK_ID_TAKEN', { input: 'other', id: 'taken' }],
    ['WORK_ID_TAKEN', { input: 'other', id: 'first' }],
  ])(
    'with startMany stores no job if one item fails with %s, even if the caller commits',
    async (code, bad) => {
      const key = (input: string) => (input === 'throws' ? JSON.parse('{') : input)
      const { hf, job, admin } = await scene({ schema: v.string(), key })
      await job.start(hf, 'a', { id: 'taken' })
      const items = [{ input: 'a', id: 'first' }, { input: 'b' }, bad, { input: 'c' }]
      const error = await hf.transaction((tx) => job.startMany(tx, items).catch((thrown) => thrown))
      expect(error).toMatchObject({ code, message: expect.stringContaining('at index 2') })
      expect((await admin.work())?.total.value).toBe(1)
    },
  )

  it('with startMany and debounce keeps the last input of each key', async () => {
    const { hf, job, worker, sent } = await scene({
      debounce: { key: (text: string) => text[0], periodMs: 1_000 },
    })
    const first = await job.start(hf, 'a0')
    const handles = await job.startMany(
      hf,
      ['a1', 'b1', 'a2', 'b2'].map((input) => ({ input })),
    )
    expect(handles.map(({ id }) => id === first.id)).toEqual([true, false, true, false])
    await advance(worker, 2_000)
    expect(sent.sort()).toEqual(['a2', 'b2'])
  })

  it('leaves at most two debounced jobs of a key during an outage, and the last change wins', async () => {
    const { hf, job, worker, sent } = await scene({ debounce: { periodMs: 1_000, maxDelayMs: 2_000 } })
    for (const change of range(10)) {
      await job.start(hf, change)
      await advance(hf.worker([]), 3_000)
    }
    await worker.drain()
    expect(sent).toEqual([1, 9])
  })
})

it.each([{}, { uniqueKey: String }, { debounce: { key: String, periodMs: 1 } }])(
  'starts 5,000 jobs with at most 10 statements, with %o',
  async (options) => {
    const { hf } = await freshShop('postgres')
    const job = hf.job('mail', (_: number) => {}, { schema: v.number(), ...options })
    await job.start(hf, 0)
    using query = vi.spyOn(pg.Client.prototype, 'query')
    const handles = await hf.transaction((tx) =>
      job.startMany(
        tx,
        range(5_000).map((input) => ({ input })),
      ),
    )
    expect(query.mock.calls.length).toBeLessThanOrEqual(10)
    expect(new Set(handles.map(({ id }) => id)).size).toBe(5_000)
  },
)

it('runs a debounced job while overlapping transactions keep its key locked', async () => {
  const { hf } = await freshShop('postgres')
  const runs: number[] = []
  const index = hf.job('index', (change: number) => void runs.push(change), {
    debounce: { periodMs: 500, maxDelayMs: 1_000 },
  })
  await hf.worker([index]).start()
  await hf.transaction((tx) => tx.execute('create table page as select 0 as change'))
  let last = 0
  // Each transaction holds the key until the next one waits for it.
  async function write(): Promise<void> {
    await hf.transaction(async (tx) => {
      const change = ++last
      await index.start(tx, change)
      await tx.execute(sql`update page set change = ${change}`)
      await sleep(200)
    })
  }
  await Promise.all(
    range(4).map(async () => {
      while (runs.length < 3 && last < 100) await write()
    }),
  )
  expect(last).toBeLessThan(100)
  const [page] = await hf.transaction((tx) => tx.query('select change from page'))
  await until(() => runs.at(-1) === page?.change)
})

it('reschedules a job again after waiting for a transaction that has rescheduled it', async () => {
  const { hf } = await freshShop('postgres')
  const sent: string[] = []
  const job = hf.job('remind', (input: string) => void sent.push(input))
  const handle = await job.start(hf, 'old', { id: 'a', delayMs: HOUR })
  const move = (input: string, beforeCommit?: () => Promise<unknown>) =>
    hf.transaction(async (tx) => {
      await handle.cancel(tx)
      const { isNew } = await job.start(tx, input, { id: 'a' })
      await beforeCommit?.()
      return isNew
    })
  const isBlocked = async () => {
    const waiting = await hf.transaction((tx) =>
      tx.query(
        "select 1 from pg_stat_activity where datname = current_database() and wait_event_type = 'Lock'",
      ),
    )
    return waiting.length > 0
  }
  const [moved, secondWaits] = [deferred<void>(), deferred<void>()]
  const first = move('first', () => {
    moved.resolve()
    return secondWaits.promise
  })
  await moved.promise
  const second = move('second')
  await until(isBlocked)
  secondWaits.resolve()
  expect(await Promise.all([first, second])).toEqual([true, true])
  await hf.worker([job]).drain()
  expect(sent).toEqual(['second'])
})

it('accepts a start time from SQL', async () => {
  const { hf } = await freshShop('postgres')
  const sent: string[] = []
  const job = hf.job('remind', (_, { id }) => void sent.push(id))
  const start = (rest: string) =>
    hf.transaction((tx) => tx.query(`select holdfast.holdfast_start('remind', ${rest})`))
  await start("id => 'past', due_at => now() - interval '1 day'")
  await start("id => 'future', due_at => now() + interval '2 hours'")
  await expect(start('due_at => now(), delay_ms => 1')).rejects.toMatchObject({
    cause: { message: 'pass either delay_ms or due_at' },
  })
  await hf.worker([job]).drain()
  expect([sent, await job.get('future').state()]).toEqual([['past'], 'scheduled'])
})
