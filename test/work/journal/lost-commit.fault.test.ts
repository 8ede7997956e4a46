/** Loses the reply to each COMMIT of a saga in turn, for journal batches and for `s.transaction`. */

import { holdfast, type OwnTransaction, type SagaContext, sql } from 'holdfast'
import * as v from 'valibot'
import { expect, it } from 'vitest'
import { tcpProxy } from '#support/tcp-proxy'
import { effectsOf, type Hf, messageIdsOf, quick, startWorker, storedSaga, stores } from '../stores.ts'

const [, onPostgres] = stores as [unknown, (typeof stores)[number]]

/** Exceeds the number of commits of the test saga, so that every commit is interrupted once. */
const COMMITS = 14

const note = (tx: OwnTransaction, id: string, what: string) =>
  tx.execute(sql`insert into effects (saga, what) values (${id}, ${what})`)

/** Opens Holdfast behind a proxy. After `arm(n)`, the proxy cuts the connection at the nth commit. */
async function behindProxy(url: string) {
  let left = 0
  let mode: 'lost' | 'applied' = 'lost'
  let cut = 0
  const replies = new Set<number>()
  /** The connections whose open transaction concerns a saga. The worker's other commits do not count. */
  const ofSagas = new Set<number>()
  const { hostname, port } = new URL(url)
  const proxy = await tcpProxy({
    target: { host: hostname, port: Number(port) },
    onChunk: (piece, direction, connection) => {
      if (direction === 'down') return replies.delete(connection) ? 'cut' : undefined
      if (piece.includes('holdfast_work')) ofSagas.add(connection)
      else if (piece.includes('begin')) ofSagas.delete(connection)
      // A claim, and a batch without additional statements, use autocommit, so they send no COMMIT.
      if (!['commit\0', 'with held as', 'picked as materialized'].some((text) => piece.includes(text)))
        return undefined
      if (!ofSagas.has(connection) || left === 0 || --left > 0) return undefined
      cut += 1
      if (mode === 'lost') return 'cut'
      replies.add(connection)
      return undefined
    },
  })
  const through = new URL(url)
  through.port = String(proxy.port)
  const hf = holdfast(through.href, { schema: 'public', prepare: false, maxConnections: 8 })
  return {
    hf,
    /** The number of connections cut so far. */
    get cuts() {
      return cut
    },
    arm(at: number, how: 'lost' | 'applied') {
      left = at
      mode = how
    },
    async [Symbol.asyncDispose]() {
      await hf.close()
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
    const { hf: direct } = opened
    await using cutting = await behindProxy(opened.at)
    const { hf } = cutting
    const told = hf.topic('told', { events: { told: v.string(), untold: v.string() }, key: (id) => id })
    async function code(s: SagaContext) {
      const id = s.sagaId
      await s.transaction('reserve', (tx) => note(tx, id, 'reserved'), {
        retry: { maxAttempts: 20, ...quick },
        compensateRetry: { maxAttempts: 20, ...quick },
        compensate: (tx) => note(tx, id, 'released'),
      })
      await s.message('tell', told, 'told', id, { compensate: { type: 'untold', data: id } })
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
    }
    const order = direct.saga('order', code)
    await using _worker = await startWorker(hf, [hf.saga('order', code)])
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
      const shown = await storedSaga(direct, id)
      const steps = shown.entries.map((entry) => entry.step)
      expect(new Set(steps).size, id).toBe(steps.length)
    }
    cutting.arm(0, mode)
    expect(cutting.cuts).toBeGreaterThan(6)
  },
  60_000,
)

/** Returns the phases of the saga's published messages. Ignores duplicate ids, as a consumer would. */
async function publishedPhases(hf: Hf, id: string): Promise<string[]> {
  return (await messageIdsOf(hf, id)).map((messageId) => messageId.split(':').at(-1) as string)
}
