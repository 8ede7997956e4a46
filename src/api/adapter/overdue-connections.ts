/**
 * A library waits for the reply to BEGIN, COMMIT or ROLLBACK without a timeout. If the connection is dead, it therefore
 * keeps its place in the pool until the kernel gives up, which takes a quarter of an hour. So Holdfast closes a
 * connection whose transaction is still open five seconds after its deadline, or after Holdfast has rolled it back.
 *
 * A connection must never be closed after its transaction has ended, because others may be using it. Only the server's
 * reply shows that end, since a library may settle its promise while it is still waiting for the reply.
 */
import type { EventEmitter } from 'node:events'
import { unref } from '../../core/time/host-timers.ts'
import type { Expiry } from '../../store/engine/deadline.ts'

/** Gives a healthy server the time to cancel a statement and to roll back. */
const GRACE_MS = 5_000

/** `connection` is a private member, which pg-native does not have. */
interface PgClient {
  readonly connection?: EventEmitter & { readonly stream?: { destroy?(error: Error): unknown } }
  on(event: 'error', listener: () => void): unknown
}

/** Watches the connections that a library uses for one transaction of Holdfast. There is usually only one. */
export class OverdueConnections {
  /** The clients whose transaction is open, each with its timer once the grace period has begun. */
  readonly #open = new Map<PgClient, NodeJS.Timeout | undefined>()
  #isDue: boolean

  constructor(deadline: Expiry) {
    this.#isDue = deadline.fired
    deadline.whenFired(() => this.expectEnd())
  }

  get clients(): unknown[] {
    return [...this.#open.keys()]
  }

  /** Watches a client of `pg` until the server next reports that it has no transaction. Ignores other values. */
  watch(given: unknown): void {
    const client: PgClient = Object(given)
    const { connection } = client
    if (typeof connection?.on !== 'function' || this.#open.has(client)) return
    const onReady = ({ status }: { status: string }): void => {
      if (status !== 'I') return
      connection.off('readyForQuery', onReady)
      clearTimeout(this.#open.get(client))
      this.#open.delete(client)
    }
    connection.on('readyForQuery', onReady)
    this.#open.set(client, this.#isDue ? closeLater(client) : undefined)
  }

  closeNow(reason: string): void {
    for (const client of this.#open.keys()) close(client, reason)
  }

  /** Begins the grace period, unless it has already begun. */
  expectEnd(): void {
    if (this.#isDue) return
    this.#isDue = true
    for (const client of this.#open.keys()) this.#open.set(client, closeLater(client))
  }
}

function closeLater(client: PgClient): NodeJS.Timeout {
  return unref(setTimeout(() => close(client, 'the server did not end its transaction in time'), GRACE_MS))
}

/**
 * Destroys the socket. That looks like a connection reset, which every library notices at once, whereas
 * `client.end` may wait for the server.
 */
function close(client: PgClient, reason: string): void {
  client.on('error', () => {}) // a client that is in use may have no listener
  client.connection?.stream?.destroy?.(new Error(`Connection terminated, because ${reason}`))
}
