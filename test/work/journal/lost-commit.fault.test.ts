/** Loses the reply to each COMMIT of a saga in turn, for journal batches and for `s.transaction`. */

import pg from 'pg'
import { expect, it } from 'vitest'
import { createOutbox } from '#support/message-engines'
import { storeOnPool } from '#support/store-at'
import { tcpProxy } from '#support/tcp-proxy'
import { sql } from '../../../src/store/sql/sql.ts'
import type { OwnTransaction, Store } from '../../../src/store/store.ts'
import { saga } from '../engine.ts'
import { sagaOperations } from '../operator/operations.ts'
import { commands } from '../parts.ts'
import { effectsOf, quick, startRunner, stores } from '../stores.ts'

const [, onPostgres] = stores as [unknown, (typeof stores)[number]]

/** Exceeds the number of commits of the test saga, so that every commit is interrupted once. */
const COMMITS = 14

const note = (tx: OwnTransaction, id: string, what: string) =>
  tx.execute(sql`insert into effects (saga, what) values (${id}, ${what})`)

/** Opens a store behind a proxy. After `arm(n)`, the proxy cuts the connection at the nth commit. */
async function cuttingStore(url: string) {
  let left = 0
  let mode: 'lost' | 'applied' = 'lost'
  let cut = 0
  const replies = new Set<number>()
  const { hostname, port } = new URL(url)
  const proxy = await tcpProxy({
    target: { host: hostname, port: Number(port) },
    onChunk: (piece, direction, connection) => {
      if (direction === 'down') return replies.delete(connection) ? 'cut' : undefined
      // A claim, and a batch without additional statements, use autocommit, so they send no COMMIT.
      if (!['commit\0', 'with held as', 'picked as materialized'].some((text) => piece.includes(text)))
        return undefined
      if (left === 0 || --left > 0) return undefined
      cut += 1
      if (mode === 'lost') return 'cut'
      replies.add(connection)
      return undefined
    },
  })
  const through = new URL(url)
  through.port = String(proxy.port)
  const pool = new pg.Pool({ connectionString: through.href, max: 8 })
  pool.on('error', () => {})
  pool.on('connect', (client) => client.on('error', () => {}))
  return {
    store: storeOnPool(pool, { prepare: false }),
    /** The number of connections cut so far. */
    get cuts() {
      return cut
    },
    arm(at: number, how: 'lost' | 'applied') {
      left = at
      mode = how
    },
    async [Symbol.asyncDispose]() {
      await pool.end()
      await proxy.close()
    },
  }
}

it.each([
  ['lost', 'completes'],
  ['applied', 'completes'],
  ['lost', 'compensates'],
  ['applied', 'compensates'],
] as const)(
  'applies each effect once if any one COMMIT is %s and its reply never arrives, in a saga that %s',
  async (mode, how) => {
    await using opened = await onPostgres.open()
    const { store: direct } = opened
    await using cutting = await cuttingStore(opened.at)
    const { store } = cutting
    const outbox = createOutbox(store)
    const order = saga('order', async (s) => {
      const id = s.sagaId
      await s.transaction('reserve', (tx) => note(tx, id, 'reserved'), {
        retry: { maxAttempts: 20, ...quick },
        compensateRetry: { maxAttempts: 20, ...quick },
        compensate: (tx) => note(tx, id, 'released'),
      })
      await s.message(
        'tell',
        commands(outbox, 'told', s.sagaId),
        'told',
        {},
        { compensate: { type: 'untold', data: {} } },
      )
      const n = await s.step('local', () => 1)
      const m = await s.transaction(
        'pack',
        async (tx) => {
          await note(tx, id, 'packed')
          return n + 1
        },
        {
          retry: { maxAttempts: 20, ...quick },
          compensateRetry: { maxAttempts: 20, ...quick },
          compensate: (tx, { result }) => note(tx, id, `unpacked ${result}`),
        },
      )
      if (how === 'compensates') throw new Error('nobody came')
      return m
    })
    await using _runner = await startRunner(store, [order])
    for (let at = 1; at <= COMMITS; at++) {
      const id = `${at}`
      const handle = await order.start(direct, undefined, { id })
      cutting.arm(at, mode)
      const ended = await handle.result().catch((error: { code: string }) => error.code)
      expect(ended, id).toBe(how === 'completes' ? 2 : 'WORK_FAILED')
      expect((await effectsOf(direct, id)).sort(), id).toEqual(
        how === 'completes' ? ['packed', 'reserved'] : ['packed', 'released', 'reserved', 'unpacked 2'],
      )
      expect(await publishedPhases(direct, id), id).toEqual(
        how === 'completes' ? ['do'] : ['compensate', 'do'],
      )
      const shown = await sagaOperations(direct).get(id)
      const steps = shown.entries.map((entry) => entry.step)
      expect(new Set(steps).size, id).toBe(steps.length)
    }
    cutting.arm(0, mode)
    expect(cutting.cuts).toBeGreaterThan(6)
  },
  60_000,
)

/** Returns the phases of the saga's published messages. Ignores duplicate ids, as a consumer would. */
async function publishedPhases(store: Store, id: string): Promise<string[]> {
  const rows = await store.query<{ message_id: string }>(
    sql`select distinct message_id from ${store.table('outbox')} where message_key = ${id} order by message_id`,
  )
  return rows.map((row) => row.message_id.split(':').at(-1) as string)
}
