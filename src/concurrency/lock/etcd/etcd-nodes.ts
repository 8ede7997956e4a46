/**
 * Sends each request to a responsive etcd node.
 *
 * `etcd3` picks a random node for each call, so a third of all calls would wait for a frozen node. The engine
 * therefore opens one client per node, with the options of the application's client, and stays with the node
 * that has last answered. After a short silence it also asks the next node, and takes the first reply.
 * @see Dean and Barroso, "The Tail at Scale" (2013), on hedged requests
 */
import type { Clock } from '../../../core/time/clock.ts'
import { type Alarm, after } from '../../../core/time/timer.ts'
import type { EtcdLike } from './etcd-client.ts'

/** Short enough to try two more nodes before the shortest possible lease expires. */
const HEDGE_DELAY_MS = 400

/** Replaces the driver's retries and circuit breaker, which would block healthy nodes after an election. */
const NO_POLICY = { execute: async (call: () => unknown) => call() }

/** The members of `Etcd3` that are needed to open another client with the same options. */
interface DriverClient extends EtcdLike {
  readonly options?: { readonly hosts?: string | readonly string[] }
  readonly maintenance?: unknown
  close(): void
}

interface EtcdNodesOptions {
  readonly clock: Clock
  readonly requestTimeoutMs: number
  /** True if every node would reply with this error. */
  isFinal(error: unknown): boolean
  onMoved(): void
}

export class EtcdNodes {
  readonly #options: EtcdNodesOptions
  readonly #given: EtcdLike
  #opened: readonly DriverClient[]
  #isClosed = false
  #current: number

  constructor(client: EtcdLike, options: EtcdNodesOptions) {
    this.#options = options
    this.#given = client
    this.#opened = clientPerNode(client as DriverClient)
    this.#current = Math.floor(Math.random() * this.#clients.length)
  }

  get #clients(): readonly EtcdLike[] {
    return this.#opened.length > 0 ? this.#opened : [this.#given]
  }

  get current(): EtcdLike {
    return this.#clients[this.#current] as EtcdLike
  }

  /**
   * Runs `request`, which must be safe to repeat. `isRepeat` tells it that another copy may have taken effect.
   * Rejects if all nodes have failed, or none has replied within `requestTimeoutMs`.
   */
  ask<T>(request: (client: EtcdLike, isRepeat: boolean) => Promise<T>): Promise<T> {
    const { clock, requestTimeoutMs, isFinal, onMoved } = this.#options
    const { length } = this.#clients
    if (length === 1) return request(this.current, false)
    const first = this.#current
    return new Promise((resolve, reject) => {
      const timeout = after(clock, requestTimeoutMs, () => end(() => reject(timeoutError())))
      let hedge: Alarm | undefined
      let sent = 0
      let failed = 0
      let hasEnded = false

      function end(settle: () => void): void {
        if (hasEnded) return
        hasEnded = true
        timeout.cancel()
        hedge?.cancel()
        settle()
      }
      // A node may be tried more than once, because a follower loses requests that it has forwarded to a
      // frozen leader.
      const send = (): void => {
        const node = (first + sent) % length
        const answered = (settle: () => void) =>
          end(() => {
            settle()
            if (node === first || this.#current !== first) return
            this.#current = node
            onMoved()
          })
        hedge?.cancel()
        hedge = after(clock, HEDGE_DELAY_MS, send)
        request(this.#clients[node] as EtcdLike, sent++ > 0).then(
          (value) => answered(() => resolve(value)),
          (error: unknown) => {
            if (isFinal(error)) answered(() => reject(error))
            else if (++failed >= length) end(() => reject(error))
            else if (!hasEnded) send()
          },
        )
      }
      send()
    })
  }

  close(): void {
    this.#isClosed = true
    for (const client of this.#opened) client.close()
  }

  reopen(): void {
    if (this.#isClosed) this.#opened = clientPerNode(this.#given as DriverClient)
    this.#isClosed = false
  }
}

export function timeoutError(): Error {
  return new Error('etcd did not reply in time')
}

/** Returns no clients if there is only one address, or if `client` is a namespace. */
function clientPerNode(client: DriverClient): DriverClient[] {
  const { options, maintenance } = client
  if (!Array.isArray(options?.hosts) || options.hosts.length < 2 || maintenance === undefined) return []
  const Driver = client.constructor as new (options: object) => DriverClient
  const faultHandling = { global: NO_POLICY, host: () => NO_POLICY }
  return options.hosts.map((hosts) => new Driver({ ...options, hosts, faultHandling }))
}
