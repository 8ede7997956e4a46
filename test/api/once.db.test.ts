import { ALL_CALLERS, type OwnTransaction, sql } from 'holdfast'
import { sagaStep } from 'holdfast/http'
import { advance } from 'holdfast/testing'
import * as v from 'valibot'
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import { type FreshHoldfast, freshHoldfast } from '#support/fresh-holdfast'
import { inThisRun, storeKinds } from '#support/stores'
import { LONG_WAIT_MS } from '#support/time/limits'
import { failpoints } from '../../src/api/testing/failpoints.ts'
import { describeOnceContract, onceIn } from '../contracts/once.ts'

describe.each(inThisRun(storeKinds))('hf.once on %s', (kind) => {
  let db: FreshHoldfast
  beforeAll(async () => {
    db = await freshHoldfast(kind, { once: { retentionMs: 3_600_000 } })
    await db.query('create table debit (what text)')
    return () => db[Symbol.asyncDispose]()
  })
  beforeEach(async () => void (await db.query('delete from debit')))
  afterAll(() => failpoints.reset())

  const debit = (tx: OwnTransaction, what = 'seat') =>
    tx.execute(sql`insert into debit (what) values (${what})`)
  const debits = async () => (await db.query('select what from debit')).length

  describeOnceContract('TypeScript', () => ({ callers: [onceIn(db.hf), onceIn(db.hf)], debits }))

  it('returns the stored result to a repeated call, including dates, bigints and bytes', async () => {
    const row = { at: new Date(5), cents: 2n ** 60n, pdf: Buffer.from('x'), note: null }
    const place = () =>
      db.hf.once({ scope: 'test', idempotencyKey: 'row' }, (tx) => debit(tx).then(() => row))
    expect([await place(), await place()]).toStrictEqual([row, row])
    expect(await debits()).toBe(1)
  })

  it('returns undefined to a repeated call if the callback returned nothing', async () => {
    const place = () =>
      db.hf.once({ scope: 'test', idempotencyKey: 'void' }, async (tx) => void (await debit(tx)))
    expect([await place(), await place(), await debits()]).toEqual([undefined, undefined, 1])
  })

  it('rejects the key with another input, and ignores the order of object keys', async () => {
    const place = (input: unknown) =>
      db.hf.once({ scope: 'test', idempotencyKey: 'input', input }, (tx) => debit(tx))
    await place({ seats: 2, at: new Date(5) })
    await place({ at: new Date(5), seats: 2 })
    for (const other of [
      { seats: 3, at: new Date(5) },
      { seats: 2, at: new Date(5).toISOString() },
      undefined,
    ])
      await expect(place(other)).rejects.toMatchObject({ code: 'IDEMPOTENCY_KEY_REUSED' })
    expect(await debits()).toBe(1)
  })

  it('rejects an input whose data it cannot compare, even as the input of a saga', async () => {
    const hidden = [
      new FormData(),
      new URLSearchParams('a=1'),
      { file: new Blob(['x']) },
      [Promise.resolve(1)],
      new (class {
        get a() {
          return 1
        }
      })(),
    ]
    const saga = db.hf.saga('takes anything', async (_, _input: unknown) => {})
    for (const input of hidden)
      for (const call of [
        () => db.hf.once({ scope: 'test', idempotencyKey: 'hidden', input }, (tx) => debit(tx)),
        () => saga.start(db.hf, input),
      ])
        await expect(call()).rejects.toMatchObject({
          code: 'PAYLOAD_INVALID',
          message: expect.stringContaining('cannot be read'),
        })
    expect(await debits()).toBe(0)
  })

  it('rejects a scope that is undefined', async () => {
    const request = { scope: undefined as never, idempotencyKey: 'k' }
    await expect(db.hf.once(request, (tx) => debit(tx))).rejects.toThrow('scope')
  })

  it('rejects a call without a scope, even in a transaction of another database', async () => {
    await using other = await freshHoldfast(kind)
    const place = () => db.hf.once({ idempotencyKey: 'checkout-1' }, (tx) => debit(tx))
    for (const call of [place, () => other.hf.transaction(place)])
      await expect(call()).rejects.toMatchObject({
        code: 'CONFIG_INVALID',
        message: expect.stringContaining('scope is missing'),
      })
    expect(await debits()).toBe(0)
  })

  it('needs no scope in a job, a step, a handler or a participant, whose keys are those of ALL_CALLERS', async () => {
    await using other = await freshHoldfast(kind)
    const { hf } = other
    const place = (idempotencyKey: string) =>
      db.hf.once({ idempotencyKey }, (tx) => debit(tx).then(() => 'first'))
    const topic = hf.topic('orders', { events: { placed: v.string() }, key: String })
    const job = hf.job('job', () => place('job'))
    const saga = hf.saga('saga', (s) => s.step('step', () => place('step')))
    await Promise.all([job.start(hf), saga.start(hf), topic.publish(hf, 'placed', 'handler')])
    await hf.worker([job, saga, topic.consumer('billing', { placed: (_, key) => place(key) })]).drain()
    const step = sagaStep(hf, { schema: v.null(), do: () => place('participant') })
    const remote = hf.saga('remote', (s) =>
      s.http('charge', {
        url: 'http://127.0.0.1/',
        compensate: false,
        input: null,
        fetch: (...args) => step(new Request(...args)),
      }),
    )
    await remote.start(hf)
    await hf.worker([remote]).drain()

    for (const idempotencyKey of ['job', 'step', 'handler', 'participant'])
      expect(await db.hf.once({ scope: ALL_CALLERS, idempotencyKey }, () => 'again')).toBe('first')
    expect(await debits()).toBe(4)
  })

  it('throws if it is called inside another transaction', async () => {
    const nested = db.hf.transaction(
      () => db.hf.once({ scope: 'test', idempotencyKey: 'nested' }, (tx) => debit(tx)),
      {
        timeoutMs: LONG_WAIT_MS,
      },
    )
    await expect(nested).rejects.toMatchObject({ code: 'CONFIG_INVALID' })
    expect(await debits()).toBe(0)
  })

  it('returns the stored result after a lost reply to COMMIT', async () => {
    const place = (result: string) =>
      db.hf.once({ scope: 'test', idempotencyKey: 'lost' }, (tx) => debit(tx).then(() => result))
    failpoints.arm('store.commit.after', 'throw', { times: 1 })
    await expect(place('first')).rejects.toMatchObject({ code: 'COMMIT_UNKNOWN' })
    expect([await place('second'), await debits()]).toEqual(['first', 1])
  })

  it('forgets a key only after a worker has pruned it at the end of its retention', async () => {
    const worker = db.hf.worker([])
    const place = () => db.hf.once({ scope: 'test', idempotencyKey: 'old' }, (tx) => debit(tx))
    await place()
    await advance(worker, 3_000_000)
    await place()
    expect(await debits()).toBe(1)
    await advance(worker, 700_000)
    await place()
    expect(await debits()).toBe(2)
  })
})
