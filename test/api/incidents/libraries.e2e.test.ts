/**
 * The part of the libraries' contract that covers a database that is full or read-only, or has a standby.
 * @module-tag slow
 */
import * as v from 'valibot'
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import type { Foreign } from '#support/foreign'
import { freshPool } from '#support/postgres'
import { internalsOf } from '../../../src/api/internals.ts'
import { readOnPrimary } from '../../../src/store/on-primary.ts'
import { sql } from '../../../src/store/sql/sql.ts'
import { libraries, loader } from '../../integrations/libraries/libraries.ts'
import {
  type Connected,
  connect,
  createTables,
  freshPlace,
  hasServer,
  setups,
} from '../../integrations/libraries/setups.ts'

const OUTAGE = { code: 'STORE_UNAVAILABLE', outcome: 'not-applied' }
const raise = (state: string) => `do $$ begin raise ${state}; end $$`

describe.each(setups)('$name on $driver ($version)', (setup) => {
  const isSqlite = setup.driver === 'sqlite'
  /** Holdfast sees only the error that the callback throws, and not those of its statements. */
  const hidesErrors = setup.name === 'custom' || setup.driver === 'pglite'
  let place: Awaited<ReturnType<typeof freshPlace>>
  let app: Connected
  beforeAll(async () => {
    place = await freshPlace(setup)
    app = await connect(setup, place.at, undefined)
    await createTables(app)
  })
  afterAll(async () => {
    for (const one of [app, place]) await one[Symbol.asyncDispose]()
  })

  const run = async (tx: Foreign, text: string) => void (await app.db.raw(tx, text))
  const write = (name: string) => async (tx: Foreign) => void (await app.mark(tx, name))
  async function fillDisk(tx: Foreign): Promise<void> {
    if (!isSqlite) return run(tx, raise('disk_full'))
    await run(tx, 'pragma max_page_count = 1000')
    await run(tx, 'insert into marks (name) values (zeroblob(10000000))')
  }

  const reactions: Record<string, (tx: Foreign) => Promise<unknown>> = {
    throws: fillDisk,
    wraps: (tx) => fillDisk(tx).catch((cause) => Promise.reject(new Error('could not save', { cause }))),
    ...(!hidesErrors && { ignores: (tx) => fillDisk(tx).catch(() => write('lost later')(tx)) }),
    ...(!hidesErrors &&
      !isSqlite && {
        'rolls back a savepoint after': async (tx) => app.db.nested(tx, fillDisk).then(null, () => {}),
      }),
  }

  it.each(Object.entries(reactions))(
    'reports an outage if the callback %s the error of a full disk',
    async (_, react) => {
      await expect(app.hf.transaction((tx) => write('lost')(tx).then(() => react(tx)))).rejects.toMatchObject(
        OUTAGE,
      )
      expect(await app.marks('lost%')).toEqual([])
    },
  )

  it('repeats a job that catches the error, and lets a saga and an event wait', async () => {
    const { hf } = app
    function refusedAtFirst(name: string) {
      let calls = 0
      return (tx: Foreign) => (++calls <= 3 ? fillDisk(tx) : write(name)(tx))
    }
    const [byJob, byStep] = [refusedAtFirst('by job'), refusedAtFirst('by step')]
    const retry = { maxAttempts: 1, initialDelayMs: 1, maxDelayMs: 10 }
    const job = hf.job(
      'import',
      (_: undefined, { transaction }) => transaction('row', byJob).catch(() => {}),
      { retry: { ...retry, maxAttempts: 4 } },
    )
    const saga = hf.saga('order', (s) => s.transaction('reserve', byStep, { retry }))
    const orders = hf.topic('orders', { events: { placed: v.string() }, key: String })
    const worker = hf.worker([
      job,
      saga,
      orders.consumer('billing', { placed: refusedAtFirst('by handler') }, { retry }),
    ])
    onTestFinished(() => worker.stop())
    await worker.start()
    await Promise.all([job.run(undefined), saga.run(), orders.publish(hf, 'placed', 'o-1')])
    expect(await app.marks('by job')).toEqual(['by job'])
    await expect.poll(() => app.marks('by %')).toEqual(['by handler', 'by job', 'by step'])
  })

  it('does not report an outage for a write under readOnly', async () => {
    await expect(app.hf.transaction(write('lost'), { readOnly: true })).rejects.not.toMatchObject(OUTAGE)
  })

  if (!hasServer(setup)) return

  it.each(['disk_full', 'read_only_sql_transaction'])('passes on %s from another database', async (state) => {
    await using other = await freshPool()
    await expect(app.hf.transaction(() => other.pool.query(raise(state)))).rejects.toMatchObject({
      severity: 'ERROR',
    })
  })

  it('commits after the callback has caught a write in its own read-only savepoint', async () => {
    await app.hf.transaction(async (tx) => {
      const preview = (inner: Foreign) =>
        run(inner, 'set transaction read only').then(() => write('lost')(inner))
      await expect(app.db.nested(tx, preview)).rejects.toThrow()
      await write('after preview')(tx)
    })
    expect(await app.marks('after preview')).toHaveLength(1)
  })

  if (setup.driver === 'postgres.js')
    it("keeps no connection to a read-only server with the guide's setting", async () => {
      await using server = await freshPool({ max: 1 })
      const alter = `alter database ${new URL(server.url).pathname.slice(1)}`
      await server.pool.query(
        `create table marks (name text); ${alter} set default_transaction_read_only = on`,
      )
      const settings = { connect_timeout: 10, target_session_attrs: 'read-write' }
      const db = await libraries[setup.name]({
        ...setup,
        load: loader(setup.version),
        at: server.url,
        max: 1,
        settings,
      })
      onTestFinished(async () => void (await db.close()))
      const hf = db.connect({})
      await expect(hf.transaction(write('lost'))).rejects.toMatchObject(OUTAGE)
      await server.pool.query(`${alter} reset all`)
      await hf.transaction(write('moved'))
    })
  else
    it.each(['transaction', 'once'])('replaces a connection that %s finds read-only', async (call) => {
      await using single = await connect(setup, place.at, 1)
      const { hf } = single
      const send = () =>
        call === 'once'
          ? hf.once({ scope: 'test', idempotencyKey: call }, write(call))
          : hf.transaction(write(call))
      await hf.transaction((tx) => run(tx, 'set default_transaction_read_only = on'))
      await expect(send()).rejects.toMatchObject(OUTAGE)
      await send()
      expect(await app.marks(call)).toEqual([call])
    })
})

const mayLackPool = setups.filter(({ name }) => name !== 'prisma 8')

// Without the `pool` option, the library itself runs this read, which contains a DELETE. Replicas need no pool.
it.for(mayLackPool)(
  'returns the rows of a read on the primary with $name on $driver ($version)',
  async (setup) => {
    await using place = await freshPlace(setup)
    await using app = await connect(setup, place.at, undefined, { pool: undefined })
    await app.hf.migrate()
    const { store } = internalsOf('test', app.hf)
    expect(await readOnPrimary(store, sql`select store_id from ${store.table('schema')}`)).toHaveLength(1)
  },
)
