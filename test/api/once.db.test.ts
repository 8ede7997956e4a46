import { type OwnTransaction, sql } from 'holdfast'
import { advance } from 'holdfast/testing'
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
    const place = () => db.hf.once({ idempotencyKey: 'row' }, (tx) => debit(tx).then(() => row))
    expect([await place(), await place()]).toStrictEqual([row, row])
    expect(await debits()).toBe(1)
  })

  it('returns undefined to a repeated call if the callback returned nothing', async () => {
    const place = () => db.hf.once({ idempotencyKey: 'void' }, async (tx) => void (await debit(tx)))
    expect([await place(), await place(), await debits()]).toEqual([undefined, undefined, 1])
  })

  it('rejects the key with another input, and ignores the order of object keys', async () => {
    const place = (input: unknown) => db.hf.once({ idempotencyKey: 'input', input }, (tx) => debit(tx))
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
        () => db.hf.once({ idempotencyKey: 'hidden', input }, (tx) => debit(tx)),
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

  it('throws if it is called inside another transaction', async () => {
    const nested = db.hf.transaction(() => db.hf.once({ idempotencyKey: 'nested' }, (tx) => debit(tx)), {
      timeoutMs: LONG_WAIT_MS,
    })
    await expect(nested).rejects.toMatchObject({ code: 'CONFIG_INVALID' })
    expect(await debits()).toBe(0)
  })

  it('returns the stored result after a lost reply to COMMIT', async () => {
    const place = (result: string) =>
      db.hf.once({ idempotencyKey: 'lost' }, (tx) => debit(tx).then(() => result))
    failpoints.arm('store.commit.after', 'throw', { times: 1 })
    await expect(place('first')).rejects.toMatchObject({ code: 'COMMIT_UNKNOWN' })
    expect([await place('second'), await debits()]).toEqual(['first', 1])
  })

  it('forgets a key only after a worker has pruned it at the end of its retention', async () => {
    const worker = db.hf.worker([])
    const place = () => db.hf.once({ idempotencyKey: 'old' }, (tx) => debit(tx))
    await place()
    await advance(worker, 3_000_000)
    await place()
    expect(await debits()).toBe(1)
    await advance(worker, 700_000)
    await place()
    expect(await debits()).toBe(2)
  })
})
