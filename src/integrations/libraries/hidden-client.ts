/**
 * Finds the `pg` client of a Kysely or Prisma transaction. These libraries do not expose it, so Holdfast
 * watches which client of the pool receives BEGIN in the caller's async context.
 */

import { AsyncVariable } from '../../core/diagnostics/async-variable.ts'
import { textOf } from '../../store/engine/driver-statement.ts'
import { sharedByCopies } from '../../store/engine/shared-by-copies.ts'
import { originalOf } from '../../store/orm/members.ts'
import { isPgPool, type PgPool } from './drivers.ts'

type TransactionCallback<Tx> = (tx: Tx) => Promise<void>

const found = sharedByCopies('hiddenClients.found', () => new WeakMap<object, unknown>())
const begun = sharedByCopies('hiddenClients.begun', () => new AsyncVariable<Set<object>>())
const watched = sharedByCopies('hiddenClients.watched', () => new WeakSet<object>())

/** Calls `open`, which opens a transaction of the library, and notes its client for `hiddenClient`. */
export function withHiddenClient<Tx, T>(
  pool: unknown,
  work: TransactionCallback<Tx>,
  open: (work: TransactionCallback<Tx>) => T,
): T {
  if (!isPgPool(pool)) return open(work)
  watchBegins(pool)
  const clients = new Set<object>()
  return begun.run(clients, open, (tx: Tx) => {
    if (clients.size === 1) found.set(tx as object, [...clients][0])
    return work(tx)
  })
}

export function watchBegins(pool: PgPool): void {
  if (!watched.has(pool)) pool.on('acquire', noteBegins)
  watched.add(pool)
}

/**
 * Returns the `pg` client of `tx`. Returns undefined if the library uses a different pool than Holdfast, or
 * if the client is ambiguous because a hook has left a second transaction open.
 */
export function hiddenClient(tx: unknown): unknown {
  return found.get(tx as object)
}

function noteBegins(client: { query: unknown }): void {
  if (watched.has(client)) return
  watched.add(client)
  const original = originalOf(client, 'query')
  client.query = (...given: unknown[]) => {
    const text = String(textOf(given[0]))
    // The statement that sets the idle timeout may already be appended to BEGIN.
    if (/^(?:begin|start transaction)[\w ]*(?:$|; set local )/i.test(text)) begun.get()?.add(client)
    else if (/^(?:commit|rollback)$/i.test(text)) begun.get()?.delete(client)
    return original(client, given)
  }
}
