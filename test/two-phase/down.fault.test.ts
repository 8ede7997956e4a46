/** Makes a participant or the log temporarily unreachable in each phase. */

import pg from 'pg'
import { afterEach, describe, expect, it } from 'vitest'
import { twoPhaseOn } from '#support/on-store'
import { freshPool } from '#support/postgres'
import { postgres } from '#support/store-engines'
import { type TcpProxy, tcpProxy } from '#support/tcp-proxy'
import { until } from '#support/wait'
import { failpoints } from '../../src/api/testing/index.ts'
import { migrations } from '../../src/migrations/index.ts'
import { migrate } from '../../src/store/migrations/migration-runner.ts'
import type { Store } from '../../src/store/store.ts'
import { move } from './world.ts'

afterEach(() => failpoints.reset())

const PHASES = [
  'two-phase.begun',
  'two-phase.worked',
  'two-phase.prepared',
  'store.commit.before',
  'store.commit.after',
  'two-phase.decided',
]

interface Node {
  readonly store: Store
  readonly proxy: TcpProxy
}

/** Creates a database behind a proxy. `ids` and `prepared` bypass the proxy. */
async function node(): Promise<
  Node & AsyncDisposable & { ids(): Promise<string[]>; prepared(): Promise<number> }
> {
  const database = await freshPool()
  const { hostname, port } = new URL(database.url)
  const proxy = await tcpProxy({ target: { host: hostname, port: Number(port) } })
  const url = new URL(database.url)
  url.port = String(proxy.port)
  const pool = new pg.Pool({ connectionString: url.href, max: 8, connectionTimeoutMillis: 2_000 })
  pool.on('error', () => {})
  pool.on('connect', (client) => client.on('error', () => {}))
  await database.pool.query('create table moved (id text primary key)')
  return {
    store: postgres(pool),
    proxy,
    ids: async () =>
      (await database.pool.query('select id from moved order by id')).rows.map((row) => row.id),
    prepared: async () =>
      (await database.pool.query('select gid from pg_prepared_xacts where database = current_database()'))
        .rows.length,
    async [Symbol.asyncDispose]() {
      await pool.end()
      await proxy.close()
      await database.drop()
    },
  }
}

describe.each(['apart', 'orders'] as const)('two-phase commit (decision log: %s)', (place) => {
  it.each(place === 'apart' ? (['orders', 'payments', 'log'] as const) : (['orders', 'payments'] as const))(
    'an outage of %s in any phase does not block other databases or break atomicity',
    async (victim) => {
      await using orders = await node()
      await using payments = await node()
      await using apart = await node()
      const nodes = { orders, payments, log: place === 'apart' ? apart : orders }
      for (const { store } of [orders, payments, apart]) await migrate(store, migrations)
      const open = () =>
        twoPhaseOn(nodes.log.store, { participants: { orders: orders.store, payments: payments.store } })
      const twoPhase = open()
      const stores = { orders: orders.store, payments: payments.store }
      await twoPhase.check()
      const { proxy } = nodes[victim]
      for (const phase of PHASES) {
        failpoints.arm(
          phase,
          () => {
            proxy.refuse()
            proxy.cut()
          },
          { times: 1 },
        )
        const before = await orders.ids()
        const ended = await move(twoPhase, stores, phase).then(
          () => 'applied',
          (error) => (error as { outcome?: string }).outcome,
        )
        // Recovery can run during the outage only if the log is reachable.
        const recoverer = open()
        if (victim !== 'log' && !(place === 'orders' && victim === 'orders')) {
          const report = await recoverer.recover({ inDoubtTimeoutMs: 0, timeoutMs: 30_000 })
          expect(report.unreachable, phase).toEqual([victim])
          // Recovery has ended the branch of the reachable participant despite the outage.
          expect(await (victim === 'orders' ? payments : orders).prepared(), phase).toBe(0)
          if (ended === 'applied')
            expect(report.pending, phase).toMatchObject([{ participant: victim, decision: 'commit' }])
        }
        proxy.heal()
        failpoints.reset()
        await until(
          async () => {
            await recoverer.recover({ inDoubtTimeoutMs: 0, timeoutMs: 1_000 })
            return (
              (await orders.prepared()) + (await payments.prepared()) === 0 &&
              (await recoverer.decisions()).length === 0
            )
          },
          { what: `everything to be settled after ${victim} was down at ${phase}`, intervalMs: 50 },
        )
        const after = await orders.ids()
        expect(await payments.ids(), phase).toEqual(after)
        const applied = after.length > before.length
        if (ended !== 'unknown') expect(applied, `${phase}: ${ended}`).toBe(ended === 'applied')
      }
    },
    60_000,
  )
})

it('keeps and lists a decision until its unreachable participant has committed', async () => {
  await using orders = await node()
  await using payments = await node()
  for (const { store } of [orders, payments]) await migrate(store, migrations)
  const warnings: unknown[] = []
  const silent = () => {}
  const twoPhase = twoPhaseOn(orders.store, {
    participants: { orders: orders.store, payments: payments.store },
    log: {
      debug: silent,
      info: silent,
      error: silent,
      warn: (text, fields) => warnings.push([text, fields]),
    },
  })
  await twoPhase.check()
  failpoints.arm('two-phase.decided', () => {
    payments.proxy.refuse()
    payments.proxy.cut()
  })
  await move(twoPhase, { orders: orders.store, payments: payments.store }, 'a')
  expect(warnings).toMatchObject([
    [expect.stringMatching(/has not committed yet/), { participant: 'payments' }],
  ])
  expect([await orders.ids(), await payments.ids()]).toEqual([['a'], []])
  expect(await twoPhase.decisions()).toMatchObject([{ decision: 'commit', participants: ['payments'] }])
  failpoints.reset()
  payments.proxy.heal()
  expect(await twoPhase.recover()).toMatchObject({ committed: 1, pending: [], unreachable: [] })
  expect([await orders.ids(), await payments.ids()]).toEqual([['a'], ['a']])
  expect(await twoPhase.decisions()).toEqual([])
  expect(await twoPhase.decisions({ finished: true })).toHaveLength(1)
})
