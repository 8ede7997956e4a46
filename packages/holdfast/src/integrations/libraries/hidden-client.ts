/** Kysely and Prisma hide their `pg` client. It is the one that receives BEGIN in the caller's asynchronous context. */
import { AsyncLocalStorage } from 'node:async_hooks'
import type { Foreign } from '../../store/orm/watch.ts'

type Work = (tx: Foreign) => Promise<void>

const found = new WeakMap<object, unknown>()
const begun = new AsyncLocalStorage<object[]>()
const watched = new WeakSet<object>()

/** Calls `open`, which opens a transaction of the library, and notes its client for `hiddenClient`. */
export function withHiddenClient<T>(pool: Foreign, work: Work, open: (work: Work) => T): T {
  if (typeof pool?.totalCount !== 'number') return open(work)
  if (!watched.has(pool)) pool.on('acquire', noteBegins)
  watched.add(pool)
  const clients: object[] = []
  return begun.run(clients, open, (tx: object) => {
    if (clients.length === 1) found.set(tx, clients[0])
    return work(tx)
  })
}

/** Returns undefined if the library uses another pool, or if a hook has opened a second transaction. */
export function hiddenClient(tx: Foreign): unknown {
  return found.get(tx)
}

function noteBegins(client: Foreign): void {
  if (watched.has(client)) return
  watched.add(client)
  const own = Object.hasOwn(client, 'query') ? client.query : undefined
  client.query = (...given: Foreign[]) => {
    const clients = /^begin$/i.test(given[0]?.text ?? given[0]) ? begun.getStore() : undefined
    if (clients !== undefined && clients.length < 2) clients.push(client)
    // A tracing library might patch the prototype later.
    return (own ?? Object.getPrototypeOf(client).query).apply(client, given)
  }
}
