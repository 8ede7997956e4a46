import type { Clock } from '../../../core/time/clock.ts'
import { within } from '../../../core/time/timer.ts'
import { TIMER_MAX_MS } from '../../../core/validation/option-schemas.ts'
import { withinUnthrottled } from '../throttle.ts'
import { isUnreadable, replyIn } from './errors.ts'
import type { KafkaAddress, KafkaConnectionLike, KafkaDriverLike, Replies } from './kafka-client.ts'

export interface NodeConnectionOptions {
  readonly driver: KafkaDriverLike
  readonly clientId: string
  readonly connection: object
  readonly requestTimeoutMs: number
  readonly clock: Clock
  /** Called if the node has announced that it will not read this connection for `ms`, because of a quota. */
  readonly onThrottled: (ms: number) => void
}

/** A connection to one Kafka node. It never reconnects, so that callers notice a restart of the node. */
export class NodeConnection {
  readonly #options: NodeConnectionOptions
  readonly #address: KafkaAddress
  readonly #connection: KafkaConnectionLike
  #connected: unknown
  #isClosed = false
  /** A node that enforces a quota replies at once, and then does not read the connection until this time (KIP-219). */
  #throttledUntilMs = Number.NEGATIVE_INFINITY

  constructor(address: KafkaAddress, options: NodeConnectionOptions) {
    const { driver, clientId, connection, requestTimeoutMs } = options
    this.#options = options
    this.#address = address
    // The driver's timeouts are longer, so that the timeout in `request` expires first.
    const limits = { connectTimeout: 2 * requestTimeoutMs, requestTimeout: TIMER_MAX_MS }
    this.#connection = new driver.Connection(clientId, { ...connection, ...limits })
    this.#connection.on('error', () => this.close())
    this.#connection.on('close', () => this.close())
  }

  get isClosed(): boolean {
    return this.#isClosed
  }

  /**
   * Sends a request. Closes the connection if the node does not reply, because a node replies in order and
   * all later requests would hang too.
   */
  async request<Name extends keyof Replies>(name: Name, ...args: unknown[]): Promise<Replies[Name]> {
    const { clock, requestTimeoutMs } = this.#options
    const timeoutError = () => this.#timeoutError()
    const node = { msSinceThrottled: () => clock.monotonic() - this.#throttledUntilMs }
    try {
      const reply = await withinUnthrottled(
        clock,
        requestTimeoutMs,
        node,
        this.#send(name, args),
        timeoutError,
      )
      this.#noteThrottling(reply)
      return reply as Replies[Name]
    } catch (error) {
      this.#noteThrottling(replyIn(error))
      if (replyIn(error) === undefined && !isUnreadable(error)) this.close()
      throw error
    }
  }

  /** Resolves when the connection is established. */
  async connect(): Promise<void> {
    const { clock, requestTimeoutMs } = this.#options
    try {
      await within(clock, requestTimeoutMs, this.#connect(), () => this.#timeoutError())
    } catch (error) {
      this.close()
      throw error
    }
  }

  close(): void {
    if (this.#isClosed) return
    this.#isClosed = true
    void this.#connection.close()
    this.#connection.socket?.destroy() // `close` alone would wait until the node has read all pending data
  }

  #noteThrottling(reply: unknown): void {
    const { throttleTimeMs = 0 } = (reply ?? {}) as { throttleTimeMs?: number }
    if (throttleTimeMs <= 0) return
    this.#throttledUntilMs = this.#options.clock.monotonic() + throttleTimeMs
    this.#options.onThrottled(throttleTimeMs)
  }

  #timeoutError(): Error {
    return new Error(
      `no reply from ${formatAddress(this.#address)} within ${this.#options.requestTimeoutMs} ms`,
    )
  }

  async #connect(): Promise<void> {
    if (this.#isClosed) throw new Error(`the connection to ${formatAddress(this.#address)} was closed`)
    this.#connected ??= this.#connection.connect(this.#address.host, this.#address.port)
    await this.#connected
  }

  async #send(name: keyof Replies, args: unknown[]): Promise<unknown> {
    await this.#connect()
    if (this.#connection.status === 'reauthenticating') await this.#connection.ready()
    return this.#options.driver[name].api.async(...([this.#connection, ...args] as never[]))
  }
}

export function formatAddress({ host, port }: KafkaAddress): string {
  return `${host}:${port}`
}

/** Parses `host:port` or `[IPv6]:port`. */
export function parseKafkaAddress(text: unknown): KafkaAddress | undefined {
  if (typeof text !== 'string') return undefined
  const [, ipv6, host = ipv6, digits] = /^(?:\[([\da-f:.]+)\]|([\w.-]+)):(\d+)$/i.exec(text) ?? []
  const port = Number(digits)
  return host !== undefined && port > 0 && port < 65_536 ? { host, port } : undefined
}
