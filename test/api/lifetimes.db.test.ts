/** A row is kept for the retention period that its writer has set, whichever worker cleans up. */

import { holdfast, sagaHandler, silentLog } from 'holdfast'
import { createReplica } from 'holdfast/replica'
import { advance } from 'holdfast/testing'
import * as v from 'valibot'
import { describe, expect, it, onTestFinished } from 'vitest'
import { type FreshHoldfast, freshHoldfast } from '#support/fresh-holdfast'
import { inThisRun, storeKinds } from '#support/stores'
import { aborted } from '../../src/core/time/abort.ts'

const DAY_MS = 86_400_000
const days = (count: number) => ({ retentionMs: count * DAY_MS })
const ORDERS = { events: { paid: v.string() }, key: (id: string) => id }

function strangerOf({ url }: FreshHoldfast) {
  const hf = holdfast(url, { once: { retentionMs: 1 } })
  onTestFinished(() => hf.close())
  return hf.worker([])
}

describe.each(inThisRun(storeKinds))('retention on %s', (kind) => {
  const prefix = kind === 'postgres' ? 'holdfast.holdfast' : 'holdfast'
  const count = async (db: FreshHoldfast, rows: string) =>
    (await db.query(`select 1 from ${prefix}_${rows}`)).length

  it('each row is deleted when its stored retention expires, even by a worker that lacks the definitions', async () => {
    await using db = await freshHoldfast(kind, { once: days(90) })
    const { hf } = db
    const orders = hf.topic('orders', { ...ORDERS, ...days(90) })
    const headers: string[] = []
    const paid = sagaHandler(
      hf,
      (_tx, _id: string, context) => headers.push(...Object.keys(context.headers)),
      days(90),
    )
    const pay = hf.saga('pay', (s) => s.message('pay', orders, 'paid', 'a'), {
      ...days(90),
      rate: { limit: 1, perMs: 90 * DAY_MS },
    })
    const kept = hf.saga('kept', async () => {}, { retentionMs: false })
    await hf.once({ scope: 'test', idempotencyKey: 'k' }, () => 1)
    await (await pay.start(hf, undefined)).signal('note')
    await kept.start(hf, undefined)
    await hf.worker([pay, kept, orders.consumer('bank', { paid }, days(90))]).drain()
    expect(headers).not.toContain('holdfast-retention')
    const tables = [
      'idempotency_record',
      'queue_message',
      'work',
      'work_call',
      'work_signal',
      'work_rate_window',
    ]
    const counts = () => Promise.all(tables.map((table) => count(db, table)))
    const stranger = strangerOf(db)
    await advance(stranger, 89 * DAY_MS)
    expect(await counts()).toEqual([5, 1, 2, 1, 1, 1])
    await advance(stranger, 2 * DAY_MS)
    expect(await counts()).toEqual([0, 0, 1, 0, 0, 0])
    expect(await count(db, "lease where scope like 'saga%'")).toBe(0)
    expect(await count(db, "work_runner where name = 'pay'")).toBe(1)
  })

  it('keeps unfinished events, and the children and barrier rows of an unfinished saga', async () => {
    await using db = await freshHoldfast(kind)
    await using bank = await freshHoldfast(kind)
    const { hf } = db
    const child = hf.saga('child', (s) => s.transaction('pay', () => 1, { on: bank.hf }), days(1))
    const parent = hf.saga('parent', (s) => s.child('pay', child, undefined).then(() => s.receive('go')))
    const orders = hf.topic('orders', { ...ORDERS, retentionMs: 0 })
    await hf.worker([orders.consumer('down', { paid() {} })]).drain()
    await hf.transaction((tx) => orders.publish(tx, 'paid', 'a'))
    const worker = hf.worker([parent, child])
    const handle = await parent.start(hf, undefined)
    const counts = () =>
      Promise.all([count(db, 'work'), count(bank, 'idempotency_record'), count(db, 'queue_message')])
    await advance(worker, 100 * DAY_MS)
    await advance(bank.hf.worker([]), 100 * DAY_MS)
    await worker.drain()
    expect(await counts()).toEqual([2, 2, 1])
    await handle.signal('go')
    await advance(worker, 31 * DAY_MS)
    expect(await counts()).toEqual([0, 0, 1])
  })

  it('keeps a deleted record for the retention that applied when it was deleted', async () => {
    await using db = await freshHoldfast(kind, { log: silentLog })
    const { hf } = db
    const collections = { cart: { merge: 'multi-value' } } as const
    const replica = createReplica(hf, { id: 'a', members: ['a', 'b'], collections })
    const deploy = async (maxMessageAgeMs: number) => {
      const worker = hf.worker([
        replica.replication({ peers: { b: { ask: () => new Promise(() => {}) } }, maxMessageAgeMs }),
      ])
      await worker.start()
      await worker.stop()
    }
    await deploy(30 * DAY_MS)
    const { context } = await hf.transaction((tx) => replica.put(tx, 'cart', 'k', 1))
    await hf.transaction((tx) => replica.delete(tx, 'cart', 'k', { context }))
    await deploy(1)
    const stranger = strangerOf(db)
    await advance(stranger, 40 * DAY_MS)
    await db.query(`insert into ${prefix}_replica_member (replica) values ('b')`)
    for (const [pulledOnDay, left] of [
      [29, 1],
      [50, 1],
      [31, 0],
    ] as const) {
      await db.query(
        `update ${prefix}_replica_member set has_ours_at_ms = ${Date.now() + pulledOnDay * DAY_MS} where replica = 'b'`,
      )
      await stranger.drain()
      expect(await count(db, 'replica_record')).toBe(left)
    }
  })

  it('drain() deletes expired rows even while it is still busy with work', async () => {
    await using db = await freshHoldfast(kind, { once: { retentionMs: 0 } })
    await db.hf.once({ scope: 'test', idempotencyKey: 'k' }, () => 1)
    await db.query(`update ${prefix}_idempotency_record set recorded_at_ms = 1`)
    const released = new AbortController()
    const busy = db.hf.saga('busy', (s) => s.step('work', () => aborted(released.signal)))
    await busy.start(db.hf, undefined)
    const drained = db.hf.worker([busy], { queue: { sweepIntervalMs: DAY_MS } }).drain({ timeoutMs: 200_000 })
    await expect.poll(() => count(db, 'idempotency_record')).toBe(0)
    released.abort()
    await drained
  })
})
