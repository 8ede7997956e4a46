/** Fences the statements of postgres.js on its pool and on a reserved connection. `sql.begin` has a separate handler. */
import type { Statement } from '../../../store/engine/engine.ts'
import { sharedByCopies } from '../../../store/engine/shared-by-copies.ts'
import { controlOf } from '../../../store/sql/control.ts'
import { hasLocks } from '../../../store/transaction/guards/guard-context.ts'
import {
  isPiecewise,
  type Pool,
  type Query,
  type Reserved,
  sendCopy,
  sendOwn,
  textOf,
} from '../postgres-js-queries.ts'
import { wrap } from '../wrap-once.ts'
import { ConnectionFence, type Route } from './connection-fence.ts'

interface Fenced {
  /** Returns the fence for a statement, or undefined if it needs none. */
  fenceOf(text: string): ConnectionFence | undefined
  readonly pool?: Pool
}

const byHandler = sharedByCopies('postgresJs.fences', () => new WeakMap<object, Fenced>())

export function fencePostgresJs(pool: Pool, roots: ReadonlySet<object>): void {
  function fenceOn(sql: Pick<Pool, 'unsafe'>): ConnectionFence {
    return new ConnectionFence({ dialect: 'postgres', roots, run: (statements) => runAll(sql, statements) })
  }
  // Only a pool with one connection accepts BEGIN. In any other, no statement waits for another.
  const only = pool.options.max === 1 ? fenceOn(pool) : undefined
  const fenceOf = (text: string) =>
    only ?? (hasLocks() && !controlOf(text, 'postgres') ? fenceOn(pool) : undefined)
  byHandler.set(pool.unsafe('').handler, { fenceOf, pool })
  wrap(pool, 'reserve', (call, self, given) => {
    const reserving = call(self, given) as Promise<Reserved>
    // This handler runs before the caller's, who gets the original promise because it can be cancelled.
    reserving.then(
      (reserved) => {
        const fence = fenceOn(reserved)
        byHandler.set(reserved.unsafe('').handler, { fenceOf: () => fence })
        for (const method of ['release', Symbol.dispose, Symbol.asyncDispose])
          wrap(reserved, method, (release, on, values) => {
            fence.reset()
            return release(on, values)
          })
      },
      () => {},
    )
    return reserving
  })
}

/** Sends a query that may need a fence, or calls `run` to send it as usual. */
export function runFenced(query: Query, run: () => unknown): unknown {
  const fenced = byHandler.get(query.handler)
  const text = fenced && textOf(query)
  const fence = text === undefined ? undefined : fenced?.fenceOf(text)
  if (!fence?.concerns(text)) return run()
  const route: Route<unknown> = { send: () => sendCopy(query, query.handler) }
  const pool = fenced?.pool
  if (pool !== undefined) route.sendAfter = (checks) => sendReserved(pool, checks, query)
  const sent = Promise.try(() =>
    isPiecewise(query)
      ? fence.sendStream(text, run)
      : Promise.resolve(fence.send(text, route)).then((result) => query.resolve(result)),
  )
  return sent.catch((error: unknown) => query.reject(error))
}

async function sendReserved(pool: Pool, checks: readonly Statement[], query: Query): Promise<unknown> {
  const reserved = await pool.reserve()
  const run = (text: string) => sendOwn(reserved, text, [])
  try {
    await run('begin')
    await runAll(reserved, checks)
    const result = await sendCopy(query, reserved.unsafe('').handler)
    await run('commit')
    return result
  } catch (error) {
    await run('rollback').catch(() => {})
    throw error
  } finally {
    reserved.release()
  }
}

async function runAll(
  sql: Pick<Pool, 'unsafe'>,
  statements: readonly Pick<Statement, 'text' | 'values'>[],
): Promise<void> {
  for (const { text, values } of statements) await sendOwn(sql, text, values)
}
