/** What an operator sees of jobs, in the API and on the command line. Uses only the public API. */

import { type AdminOptions, createAdmin } from 'holdfast/admin'
import { describe, expect, it } from 'vitest'
import { inThisRun, storeKinds } from '#support/stores'
import { DISTANT_CRON } from '#support/time/distant-cron'
import { until } from '#support/wait'
import { freshShop } from '../api/messages/shop.ts'
import { holdfast } from '../cli/run.ts'
import { ANN, exactly, hideCard } from './scene.ts'

const HOUR_MS = 3_600_000
const ONCE = { retry: { maxAttempts: 1 } }
const quickly = (maxAttempts: number) => ({ retry: { maxAttempts, initialDelayMs: 1, maxDelayMs: 1 } })
const fail = (message: string) => (): never => {
  throw Object.assign(new Error(message), { final: true })
}
const total = (values: readonly number[] = []) => values.reduce((sum, value) => sum + value, 0)

describe.each(inThisRun(storeKinds))('jobs in the admin API on %s', (kind) => {
  async function open(options?: AdminOptions) {
    const shop = await freshShop(kind)
    const cli = (line: string) => holdfast([...line.split(' '), '--store', shop.url])
    return { ...shop, cli, admin: createAdmin(shop.hf, options) }
  }

  it('are not cancelled by a filter with a field that is undefined', async () => {
    const { hf, admin } = await open()
    const remind = hf.job('remind', (_: string) => {}, { key: (customer) => customer })
    for (const customer of ['ada', 'bob']) await remind.start(hf, customer, { delayMs: HOUR_MS })

    const request = { action: 'work.cancel', filter: { name: 'remind', key: undefined as never } } as const
    const refusal = { code: 'CONFIG_INVALID', message: expect.stringContaining('key is undefined') }
    await expect(admin.run(request, ANN)).rejects.toMatchObject(refusal)
    await expect(admin.plan(request, ANN)).rejects.toMatchObject(refusal)
    expect((await admin.work())?.items).toMatchObject([{ state: 'scheduled' }, { state: 'scheduled' }])
  })

  it('need --accept-repeat for a retry if their function succeeded but its result was too large to store', async () => {
    const { hf, cli } = await open()
    let runs = 0
    const report = hf.job('report', () => (++runs === 1 ? 'x'.repeat(17_000_000) : 'short'))
    const { id } = await report.start(hf, undefined)
    const worker = hf.worker([report])
    await worker.drain()

    const refused = await cli('jobs retry --all')
    expect(refused.out + refused.err).toMatch(/has\s+finished\s+"run".*--accept-repeat/s)
    await worker.drain()
    expect(runs).toBe(1)

    await cli(`jobs retry ${id} --accept-repeat run`)
    await worker.drain()
    expect(await report.get(id).result()).toBe('short')
  })

  it('have one row for each kind, with its states, limits and history', async () => {
    const { hf, orders, admin, cli } = await open()
    const mail = hf.job('mail', (n: number) => n > 0 || fail('no mailbox')(), { concurrency: 2 })
    const kitchen = orders.consumer('kitchen', { placed: (_, { n }) => n > 0 || fail('no soup')() }, ONCE)
    for (const n of [0, 1, 2]) await mail.start(hf, n)
    await mail.start(hf, 3, { delayMs: HOUR_MS })
    await hf.job('orphan', () => {}).start(hf, undefined)
    for (const n of [0, 1]) await hf.transaction((tx) => orders.publish(tx, 'placed', { id: `${n}`, n }))
    await hf.worker([mail, kitchen, hf.cron('sweep', DISTANT_CRON, () => {})]).drain()

    const kinds = (await admin.kinds()) ?? []
    expect(
      kinds.map(({ type, name, counts, recent }) => [
        type,
        name,
        counts,
        total(recent.handled),
        total(recent.failed),
      ]),
    ).toEqual([
      ['consumer', 'kitchen', { failed: exactly(1) }, 1, 1],
      ['job', 'mail', { scheduled: exactly(1), completed: exactly(2), failed: exactly(1) }, 2, 1],
      ['job', 'orphan', { queued: exactly(1) }, 0, 0],
      ['schedule', 'sweep', {}, 0, 0],
    ])
    expect(kinds[1]?.limits).toMatchObject({ concurrency: 2 })
    expect((await admin.history())?.minutes).toMatchObject([{ handled: 3, failed: 2 }])
    expect((await admin.history({ id: 'work/mail' }))?.minutes).toMatchObject([{ handled: 2, failed: 1 }])

    const status = (await cli('status')).out
    expect(status).toMatch(/^work +scheduled +queued +completed +failed.*\n.*\njob mail +1 +- +2 +1 /m)
    const id = (await cli('jobs list --state failed --json')).json().jobs[0].id
    const lines = [
      'jobs list',
      `jobs show ${id}`,
      'jobs show x',
      'jobs --help',
      'workers list',
      `find ${id}`,
      'retry --name mail',
    ]
    for (const line of ['status', ...lines]) {
      const { out, err } = await cli(line)
      expect(out + err, line).toMatch(/job|mail|no work with the id/)
      expect(out + err, line).not.toMatch(/saga/i)
    }
  })

  it('have a gapless history, including their lag, for one day', async () => {
    const { hf, admin } = await open()
    const run = (text: string) =>
      hf.transaction((tx) =>
        tx.execute(text.replace('holdfast_', kind === 'postgres' ? 'holdfast.$&' : '$&')),
      )
    const mail = hf.job('mail', () => {})
    await mail.start(hf, undefined)
    await hf.worker([mail]).drain()
    await run('update holdfast_history set at_ms = at_ms - 180000')
    await mail.start(hf, undefined)
    await run('update holdfast_work set due_at_ms = due_at_ms - 60000 where ended_at_ms is null')
    const other = hf.job('other', () => {})
    await other.start(hf, undefined)
    const worker = hf.worker([other])
    await worker.start()
    await until(
      async () => (await admin.work({ filter: { name: 'other', state: 'completed' } }))?.items.length,
    )
    await worker.stop()

    const minutes = (await admin.history({ id: 'work/mail' }))?.minutes ?? []
    expect(minutes.slice(0, 3)).toMatchObject([
      { handled: 1, lagMs: 0 },
      ...Array(2).fill({ handled: 0, lagMs: null }),
    ])
    expect(minutes.at(-1)?.lagMs).toBeGreaterThanOrEqual(60_000)
    await run('update holdfast_history set at_ms = at_ms - 90000000')
    await hf.worker([]).drain()
    expect(await run("delete from holdfast_history where scope = 'work/other'")).toBe(0)
  })

  it("keep their last ten failed attempts after an operator's retry, and those errors can be redacted and erased", async () => {
    const { hf, admin } = await open({ redact: hideCard })
    let calls = 0
    const mail = hf.job(
      'mail',
      (_: { card: string }) => {
        if (++calls <= 12) throw new Error(`secret ${calls}`)
      },
      quickly(12),
    )
    const worker = hf.worker([mail])
    const job = await mail.start(hf, { card: 'secret' })
    const drainUntil = (state: string) =>
      until(() => worker.drain().then(async () => (await job.state()) === state))
    await drainUntil('failed')
    expect((await admin.work())?.items).toMatchObject([
      {
        attempts: 12,
        problem: 'Hidden 12',
        inputStart: { text: '{"card":"hidden"}' },
      },
    ])
    await admin.run({ action: 'work.retry', filter: { ids: [job.id] } }, ANN)
    await drainUntil('completed')

    const details = await admin.workItem(job.id)
    const failed = [3, 4, 5, 6, 7, 8, 9, 10, 11, 12].map((number) => ({
      number,
      outcome: 'failed',
      error: `hidden ${number}`,
    }))
    expect(details).toMatchObject({
      attempts: 13,
      problem: null,
      latestAttempts: [...failed, { number: 13, outcome: 'done' }],
    })
    for (const { worker, beganAtMs, endedAtMs } of details?.latestAttempts ?? [])
      expect([worker.length > 0, Number(endedAtMs) >= beganAtMs]).toEqual([true, true])
    await admin.run({ action: 'data.erase', filter: { workId: job.id } }, ANN)
    expect(JSON.stringify(await createAdmin(hf).workItem(job.id))).not.toContain('secret')
  })

  it('show an attempt as interrupted if its worker was stopped', async () => {
    const { hf, admin } = await open()
    let calls = 0
    const slow = hf.job(
      'slow',
      (_: undefined, { signal }) =>
        ++calls > 1 || new Promise((_, reject) => signal.addEventListener('abort', reject)),
    )
    const first = hf.worker([slow])
    await first.start()
    const { id } = await slow.start(hf, undefined)
    await until(() => calls === 1)
    expect((await admin.workItem(id))?.latestAttempts).toMatchObject([{ number: 1, outcome: 'running' }])
    await first.stop({ drainTimeoutMs: 0 })
    await hf.worker([slow]).start()
    await slow.get(id).result()
    expect((await admin.workItem(id))?.latestAttempts).toMatchObject([
      { outcome: 'interrupted' },
      { number: 2, outcome: 'done' },
    ])
  })

  it('can be run before their delay ends with "jobs run", which does not affect sagas', async () => {
    const { hf, admin, cli } = await open()
    const [remind, renew] = [
      hf.job('remind', () => 'sent', { totalTimeoutMs: HOUR_MS }),
      hf.saga('renew', async () => {}),
    ]
    const job = await remind.start(hf, undefined, { delayMs: HOUR_MS })
    const saga = await renew.start(hf, undefined, { delayMs: HOUR_MS })
    expect((await admin.workItem(job.id))?.actions[0]).toBe('work.run')
    expect((await cli('jobs run --all')).out).toBe('skipped the delay of 1 job\n')
    await hf.worker([remind, renew]).drain()
    expect([await job.state(), await saga.state()]).toEqual(['completed', 'scheduled'])
    expect((await admin.audit())?.items).toMatchObject([{ action: 'work.run', totals: { done: 1 } }])
    expect((await cli(`jobs run ${job.id}`)).err).toContain('is completed, not scheduled')
  })

  it('are found by their exact key, even among thousands of newer jobs', async () => {
    const { hf, admin } = await open()
    const remind = hf.job('remind', (_: string) => {}, { key: (customer) => customer })
    const { id } = await remind.start(hf, 'acme')
    const [table, columns] = [
      kind === 'postgres' ? 'holdfast.holdfast_work' : 'holdfast_work',
      'id, incarnation, name, phase, started_at_ms',
    ]
    await hf.transaction((tx) =>
      tx.execute(`insert into ${table} (${columns}) with recursive n (i) as (select 1 union all select i + 1 from n where i <= 10000)
        select 'j' || i, i, 'remind', 'forward', 9000000000000 + i from n`),
    )
    expect(await admin.find('acme')).toMatchObject({
      work: [{ id }],
      notes: [expect.stringContaining('only some of the inputs')],
    })
    for (const search of ['acme', id])
      expect(await admin.work({ filter: { search, match: 'partial' } })).toMatchObject({
        items: [{ id }],
        note: expect.stringContaining('has not reached its end'),
      })
  })

  it("show a saga's failing compensation as a separate timeline row, while the original step still shows as done", async () => {
    const { hf, admin } = await open()
    let refund: () => unknown = fail('the bank refused the refund')
    const checkout = hf.saga('checkout', async (s) => {
      await s.step('charge', () => 'ch_1', { compensate: () => refund() })
      await s.step('reserve', () => 1, { compensate: () => {} })
      await s.step('ship', fail('no courier'))
    })
    const worker = hf.worker([checkout])
    const { id } = await checkout.start(hf, undefined)
    const rows = async () => {
      await worker.drain()
      return (await admin.workItem(id))?.timeline.map(
        ({ kind, step, status, attempts }) => `${kind} ${step}: ${status} ${attempts}`,
      )
    }
    const before = [
      'step charge: done 0',
      'step reserve: done 0',
      'step ship: failed 1',
      'compensate : decided 0',
      'compensate reserve: done 0',
    ]
    expect(await rows()).toEqual([...before, 'compensate charge: failing 1'])
    refund = () => {}
    await admin.run({ action: 'work.retry', filter: { ids: [id] } }, ANN)
    expect(await rows()).toEqual([...before, 'compensate charge: done 1'])
  })

  it('show what an operator has skipped as skipped, and not as a success', async () => {
    const { hf, admin, cli } = await open()
    const checkout = hf.saga('checkout', async (s) => {
      await s.step('charge', () => 'ch_1', { compensate: fail('the bank refused the refund') })
      await s.step('ship', fail('no courier'))
    })
    const worker = hf.worker([checkout])
    const { id } = await checkout.start(hf, undefined)
    await worker.drain()
    await admin.run({ action: 'work.skip', filter: { ids: [id] } }, ANN)
    await worker.drain()
    expect((await admin.workItem(id))?.timeline).toMatchObject([
      { step: 'charge', status: 'done', error: null },
      { step: 'ship' },
      { status: 'decided' },
      { step: 'charge', kind: 'compensate', status: 'skipped', attempts: 1 },
    ])
    expect((await cli(`sagas show ${id}`)).out).toContain('compensate charge was skipped by an operator')

    const mail = hf.job('mail', () => Promise.reject(new Error('no mailbox')), {
      retry: { initialDelayMs: HOUR_MS, maxDelayMs: HOUR_MS },
    })
    const job = await mail.start(hf, undefined)
    await hf.worker([mail]).drain()
    await cli(`jobs skip ${job.id}`)
    await hf.worker([mail]).drain()
    expect(await admin.workItem(job.id)).toMatchObject({
      state: 'completed',
      why: expect.stringContaining('skipped'),
      attempts: 1,
      latestAttempts: [{ outcome: 'failed' }],
    })
  })
})
