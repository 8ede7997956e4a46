/** Row locks and versions in the schemas and callbacks of an application. */
import { Socket } from 'node:net'
import { holdfast as connect, type OwnTransaction, silentLog } from 'holdfast'
import { sagaStep } from 'holdfast/http'
import { lockRows, mergeVersioned, readVersioned, updateVersioned } from 'holdfast/lock'
import { createReplica } from 'holdfast/replica'
import { createTwoPhase } from 'holdfast/two-phase'
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest'
import { z } from 'zod'
import { type FreshHoldfast, freshHoldfast } from '#support/fresh-holdfast'
import { until } from '#support/wait'
import { recordRoundTrips } from './messages/statements.ts'

let db: FreshHoldfast
/** Another instance. Its sessions are in Tokyo. */
let rival: ReturnType<typeof connect>
beforeAll(async () => {
  db = await freshHoldfast('postgres', { log: silentLog })
  rival = connect(`${db.url}?options=${encodeURIComponent('-c TimeZone=Asia/Tokyo')}`)
  await db.query(
    'create table stock as select id, 100 as items, 1 as version from generate_series(1, 20) as id',
  )
})
afterAll(async () => {
  await rival.close()
  await db[Symbol.asyncDispose]()
})

it('lets transactions lock a row after each has inserted a child of it', async () => {
  await db.query('create table orders (id int primary key, total int not null)')
  await db.query('create table line (order_id int not null references orders)')
  await db.query('insert into orders values (1, 0)')
  let inserted = 0
  const addLine = async (tx: OwnTransaction) => {
    await tx.query('insert into line values (1)')
    inserted++
    await until(() => inserted >= 6)
    const [order] = await lockRows(db.hf, tx, 'orders', { id: 1 })
    await tx.query('update orders set total = $1', [Number(order?.total) + 10])
  }
  await Promise.all(
    Array.from({ length: 6 }, () => db.hf.transaction(addLine, { retry: { maxAttempts: 1 } })),
  )
  expect(await db.query('select total from orders')).toEqual([{ total: 60 }])
})

it('reads a version outside a transaction in one round trip', async () => {
  const trips = recordRoundTrips()
  expect(await readVersioned(db.hf, 'stock', { id: 20 })).toMatchObject({ version: '1' })
  expect(trips).toHaveLength(1)
})

it('gives the callbacks of mergeVersioned and replica.update the same idle timeout as a transaction callback', async () => {
  const replica = createReplica(db.hf, {
    id: 'here',
    members: ['here'],
    collections: { notes: { merge: 'last-writer-wins' } },
  })
  using writes = vi.spyOn(Socket.prototype, 'write')
  function lastIdleLimit(): string | undefined {
    const sent = writes.mock.calls.map(([bytes]) => String(bytes)).join()
    writes.mockClear()
    return [...sent.matchAll(/idle_in_transaction_session_timeout = (\d+)/g)].at(-1)?.[1]
  }
  await mergeVersioned(db.hf, 'stock', { id: 19 }, () => ({ items: 1 }))
  expect(lastIdleLimit()).toBe('31000')
  await replica.update(db.hf, 'notes', 'a', () => 'text')
  expect(lastIdleLimit()).toBe('31000')
})

it.each([
  ['timestamp(3)', 'utc', "now() at time zone 'utc'"],
  ['timestamp(3)', undefined, 'now()'],
  ['timestamptz', 'utc', 'now()'],
] as const)(
  'mergeVersioned sets a %s version column, with the timeZone option %s, to %s',
  async (type, timeZone, now) => {
    const run = (text: string) => rival.transaction((tx) => tx.query(text))
    await run('drop table if exists note')
    await run(`create table note as select 1 as id, '' as body, (${now} - interval '1 day')::${type} as at`)
    await mergeVersioned(rival, 'note', { id: 1 }, () => ({ body: 'new' }), {
      column: 'at',
      kind: 'timestamp',
      ...(timeZone && { timeZone }),
    })
    expect(
      await run(`select round(extract(epoch from at - (${now})) / 3600)::int as hours from note`),
    ).toEqual([{ hours: 0 }])
  },
)

describe('a version conflict', () => {
  const ONCE = { retry: { maxAttempts: 1 } }
  let rows = 0

  /**
   * Returns a callback that takes one item from the stock. In its first `conflicts` runs, another instance
   * changes the row right after the read.
   */
  function taking(conflicts: number) {
    const key = { id: ++rows }
    const state = {
      runs: 0,
      items: async () => (await readVersioned(rival, 'stock', key))?.row.items,
      async take(given?: OwnTransaction): Promise<void> {
        const tx = given ?? db.hf
        const seen = await readVersioned(db.hf, tx, 'stock', key)
        if (++state.runs <= conflicts) await mergeVersioned(rival, 'stock', key, () => ({ items: 100 }))
        await updateVersioned(db.hf, tx, 'stock', key, seen?.version ?? '', {
          items: Number(seen?.row.items) - 1,
        })
      },
    }
    return state
  }
  type Take = ReturnType<typeof taking>['take']

  async function runSaga(code: Parameters<FreshHoldfast['hf']['saga']>[1]): Promise<void> {
    const saga = db.hf.saga(`saga-${rows}`, code)
    await saga.start(db.hf, undefined as never)
    await db.hf.worker([saga]).drain()
  }
  function callStep(take: Take): Promise<Response> {
    const headers = {
      'holdfast-saga': `s${rows}`,
      'content-type': 'application/json',
      'holdfast-step': 'take',
      'holdfast-phase': 'do',
      'holdfast-epoch': '1',
    }
    return sagaStep(db.hf, { do: (tx) => take(tx) })(
      new Request('http://stock', { method: 'POST', headers, body: 'null' }),
    )
  }

  it.each<[string, (take: Take) => Promise<unknown>]>([
    ['sagaStep', callStep],
    ['a transaction step', (take) => runSaga((s) => s.transaction('take', (tx) => take(tx), ONCE))],
    [
      'a two-phase step',
      (take) => {
        const both = createTwoPhase(db.hf, { shop: db.hf })
        return runSaga((s) => s.twoPhase('take', both, (tx) => take(tx.shop), ONCE))
      },
    ],
    [
      'a handler',
      async (take) => {
        const topic = db.hf.topic('orders', { events: { placed: z.number() }, key: () => 'k' })
        const worker = db.hf.worker([topic.consumer('stock', { placed: (tx) => take(tx) }, ONCE)])
        await worker.drain()
        await db.hf.transaction((tx) => topic.publish(tx, 'placed', 1))
        await worker.drain()
      },
    ],
  ])('does not use up an attempt of %s', async (_, run) => {
    const stock = taking(3)
    await run(stock.take)
    expect([stock.runs, await stock.items()]).toEqual([4, 99])
  })

  it('fails a step that conflicts every time', async () => {
    const stock = taking(Number.POSITIVE_INFINITY)
    expect((await callStep(stock.take)).status).toBe(500)
    expect([stock.runs, await stock.items()]).toEqual([11, 100])
  })

  it.each<[string, (take: Take) => Promise<unknown>]>([
    ['an external step', (take) => runSaga((s) => s.step('take', () => take(), ONCE))],
    ['hf.transaction', (take) => db.hf.transaction(take).catch(() => {})],
  ])('does not cause an automatic rerun of %s', async (_, run) => {
    const stock = taking(1)
    await run(stock.take)
    expect([stock.runs, await stock.items()]).toEqual([1, 100])
  })
})

it('advises to omit a column whose new value is undefined', async () => {
  const changes = { items: undefined } as never
  const advice = { code: 'PAYLOAD_INVALID', message: expect.stringMatching(/items.*omit it/) }
  await expect(updateVersioned(db.hf, 'stock', { id: 20 }, 1, changes)).rejects.toMatchObject(advice)
  await expect(mergeVersioned(db.hf, 'stock', { id: 20 }, () => changes)).rejects.toMatchObject(advice)
})
