/** The writes that Holdfast queues in a transaction share one round trip with COMMIT. */
import { holdfast } from 'holdfast/pg'
import type pg from 'pg'
import { afterEach, beforeEach, expect, it } from 'vitest'
import { z } from 'zod'
import { freshPool } from '#support/postgres'
import { until } from '#support/wait'
import { silentLog } from '../../src/core/diagnostics/log.ts'
import { PIPELINED_CONTROL } from '../../src/store/sql/pipelined-control.ts'

type Tx = Pick<pg.PoolClient, 'query'>

let database: Awaited<ReturnType<typeof freshPool>>
let hf: ReturnType<typeof holdfast>
/** The SQL of each round trip, for each use of a connection that has ended. */
let uses: string[][]
let requests = 0

const topicOf = (name: string) => hf.topic(name, { events: { made: z.number() }, key: String })
const request = () => ({ scope: 'user', idempotencyKey: `key ${++requests}`, input: null })
const write = (tx: Tx) => tx.query('insert into effect values ($1)', [1])
const count = async (table: string) => (await database.pool.query(`select 1 from ${table}`)).rowCount

beforeEach(async () => {
  database = await freshPool()
  const { pool } = database
  const inUse = new Map<object, string[]>()
  uses = []
  pool.on('acquire', (client) => inUse.set(client, []))
  pool.on('release', (_, client) => uses.push(inUse.get(client) ?? []))
  pool.on('connect', (client) => {
    const query = client.query.bind(client) as (...given: unknown[]) => never
    client.query = (sent: unknown, ...rest: unknown[]) => {
      const all = [...(Object(sent)[PIPELINED_CONTROL]?.ahead ?? []), sent]
      inUse.get(client)?.push(all.map((one) => one.text ?? one).join())
      return query(sent, ...rest)
    }
  })
  hf = holdfast(pool, { log: silentLog, schema: 'public' })
  await hf.migrate()
  await pool.query('create table effect (n integer)')
})

afterEach(async () => {
  await hf.close()
  await database.drop()
})

/** Returns the round trips of the transaction that `act` causes, and that has a statement like `pattern`. */
async function roundTrips(act: () => Promise<unknown>, pattern = /insert into effect/): Promise<number> {
  uses = []
  await act()
  return (await until(() => uses.find((use) => pattern.test(use.join())))).length
}

it('hf.once needs three round trips for a write and an event, and four if it also starts a job', async () => {
  const [out, job] = [topicOf('out'), hf.job('later', () => {})]
  const run = (hasStart: boolean) => () =>
    hf.once(request(), async (tx) => {
      await write(tx)
      await out.publish(tx, 'made', 1)
      if (hasStart) await job.start(tx, undefined)
      return 'done'
    })
  await run(true)()
  expect([await roundTrips(run(false)), await roundTrips(run(true))]).toEqual([3, 4])
  expect(await count('holdfast_outbox')).toBe(3)
})

it("needs two round trips for a handler or a job's transaction that publishes, and three to park an event", async () => {
  const [out, incoming, failing] = [topicOf('out'), topicOf('in'), topicOf('failing')]
  const work = (tx: Parameters<Parameters<typeof hf.transaction>[0]>[0]) =>
    write(tx).then(() => out.publish(tx, 'made', 1))
  const job = hf.job('job', (_, { transaction }) => transaction('write', work))
  const retry = { initialDelayMs: 600_000, maxDelayMs: 600_000 }
  const fails = failing.consumer('fails', { made: () => Promise.reject(new Error('not yet')) }, { retry })
  await hf.worker([job, incoming.consumer('writes', { made: work }), fails]).start()
  expect({
    handler: await roundTrips(() => incoming.publish(hf, 'made', 1)),
    job: await roundTrips(() => job.start(hf, undefined)),
    parking: await roundTrips(() => failing.publish(hf, 'made', 1), /insert into \S*inbox_parked/),
  }).toEqual({ handler: 2, job: 2, parking: 3 })
})

it.each([
  ['publish', 'insert', 'holdfast_outbox'],
  ['once', 'update', 'holdfast_idempotency_record'],
])(
  'if the queued write of %s fails, the error names that call, nothing commits, and later transactions work',
  async (call, event, table) => {
    const out = topicOf('out')
    const run = () =>
      hf.once(request(), async (tx) => {
        await write(tx)
        await out.publish(tx, 'made', 1)
        return 'done'
      })
    await database.pool.query(`
    create function refuse() returns trigger language plpgsql as 'begin raise exception ''no''; end';
    create trigger refuse before ${event} on ${table} for each row execute function refuse()`)
    // Run twice. The failure leaves only some statements prepared, which the second run must cope with.
    for (const _ of [1, 2])
      await expect(run()).rejects.toMatchObject({
        code: 'STATEMENT_FAILED',
        outcome: 'not-applied',
        message: expect.stringContaining(`the statement of ${call} (P0001)`),
      })
    expect([await count('effect'), await count('holdfast_outbox')]).toEqual([0, 0])
    await database.pool.query(`drop trigger refuse on ${table}`)
    expect([await run(), await run()]).toEqual(['done', 'done'])
    expect([await count('effect'), await count('holdfast_outbox')]).toEqual([2, 2])
  },
)
