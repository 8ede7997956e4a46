/**
 * Finds the `pg` client of a Kysely or Prisma transaction. These libraries do not expose it, so Holdfast
 * watches which client of the pool receives BEGIN in the caller's async context.
 */

import { AsyncVariable } from '../../core/diagnostics/async-variable.ts'
import { textOf } from '../../store/engine/driver-statement.ts'
import { sharedByCopies } from '../../store/engine/shared-by-copies.ts'
import { originalOf } from '../../store/orm/members.ts'
import { isPgPool } from './drivers.ts'

type TransactionCallback<Tx> = (tx: Tx) => Promise<void>

const found = sharedByCopies('hiddenClients.found', () => new WeakMap<object, unknown>())
const begun = sharedByCopies('hiddenClients.begun', () => new AsyncVariable<object[]>())
const watched = sharedByCopies('hiddenClients.watched', () => new WeakSet<object>())

/** Calls `open`, which opens a transaction of the library, and notes its client for `hiddenClient`. */
export function withHiddenClient<Tx, T>(
  pool: unknown,
  work: TransactionCallback<Tx>,
  open: (work: TransactionCallback<Tx>) => T,
): T {
  if (!isPgPool(pool)) return open(work)
  if (!watched.has(pool)) pool.on('acquire', noteBegins)
  watched.add(pool)
  const clients: object[] = []
  return begun.run(clients, open, (tx: Tx) => {
    if (clients.length === 1) found.set(tx as object, clients[0])
    return work(tx)
  })
}

/**
 * Returns the `pg` client of `tx`. Returns undefined if the library uses a different pool than Holdfast, or
 * if the client is ambiguous because a hook opened a second transaction.
 */
export function hiddenClient(tx: unknown): unknown {
  return found.get(tx as object)
}

function noteBegins(client: { query: unknown }): void {
  if (watched.has(client)) return
  watched.add(client)
  const original = originalOf(client, 'query')
  client.query = (...given: unknown[]) => {
    // The statement that sets the idle timeout may already be appended to BEGIN.
    const isBegin = /^(?:begin|start transaction[\w ]*)(?:$|; set local )/i.test(String(textOf(given[0])))
    const clients = isBegin ? begun.get() : undefined
    if (clients !== undefined && clients.length < 2) clients.push(client)
    return original(client, given)
  }
}
