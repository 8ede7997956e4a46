/**
 * The part of a subscription that all broker servers share: its life, the acknowledgments and the shutdown.
 *
 * An adapter supplies a `Link`: one consumer on the server over one connection. A subscription ends if its link is
 * lost. It never replaces a lost link, because each replacement would deliver unacknowledged messages once more
 * while the application still holds the first copies. After a lost link `done` rejects. The subscriber then drops its
 * waiting messages and subscribes again, which also reads the group's position again.
 *
 * - opening: until `Link.open` resolves. Fails after `OPEN_MS`.
 * - open: messages pass through, and acknowledgments reach the server.
 * - paused: the prefetch does not fit the size of the messages (byte-limit.ts). Further deliveries are dropped without an
 *   acknowledgment. When the subscriber has settled its messages, a link with another prefetch receives them again.
 * - ended: by `close`, by a lost link or by a lost connection. Nothing is delivered, and acknowledgments have no effect:
 *   the server delivers those messages to the next subscription.
 *
 * Invariants: the subscriber holds at most `prefetch` unsettled messages of a subscription, however often connections
 * break. `Link.close` is called exactly once for each link, also if opening it failed or never finished.
 */
import { orAbort } from '../core/abort.ts'
import type { Clock } from '../core/clock.ts'
import { within } from '../core/timer.ts'
import type { Delivery, Message, SubscribeOptions, Subscription } from './broker.ts'
import { ByteLimit } from './byte-limit.ts'
import type { BrokerConnection } from './connection.ts'
import type { BrokerLifecycle } from './lifecycle.ts'
import { brokerUnavailable } from './unavailable.ts'

/** Limits for calls that a server in trouble may leave unanswered. */
const OPEN_MS = 10_000
const CLOSE_MS = 5_000

/** One consumer on the server. */
export interface ServerConsumer {
  /** Resolves if the server delivers from now on. */
  open(events: LinkEvents): Promise<void>
  /**
   * Stops the deliveries and resolves when the server has the acknowledgments that were sent. Must also release what a
   * failed or unfinished `open` has acquired.
   */
  close(): Promise<unknown>
}

export interface LinkEvents {
  /** Fires if the link has ended. */
  readonly signal: AbortSignal
  /** Returns true if this link's further deliveries are dropped. */
  isPaused(): boolean
  /** Passes a message on. `acknowledge` is called at most once, and never after the end of the subscription. */
  deliver(message: Message, redelivered: boolean, acknowledge: () => void): void
  /** Ends the subscription: the server delivers nothing more, or a delivery is missing. */
  lose(reason: unknown): void
}

export interface LinkSource {
  readonly options: SubscribeOptions
  readonly createLink: (options: SubscribeOptions) => ServerConsumer
}

export interface SubscriptionPlace {
  /** The last prefetch that fitted each topic. Outlives subscriptions, because a flood can break the connection. */
  readonly prefetches: Map<string, number>
  readonly life: BrokerLifecycle<LinkSubscription>
  readonly connection: BrokerConnection
  readonly clock: Clock
}

/**
 * Opens a link and delivers its messages.
 * @throws BROKER_UNAVAILABLE; unchanged errors that only an operator can fix
 */
export async function subscribeOver(
  source: LinkSource,
  place: SubscriptionPlace,
  deliver: (delivery: Delivery) => void,
): Promise<Subscription> {
  const { life, connection } = place
  const subscription = new LinkSubscription(source, place, deliver)
  try {
    return await life.subscribing(subscription, () => subscription.start())
  } catch (error) {
    life.assertOpen()
    throw brokerUnavailable(connection.label, error)
  }
}

export class LinkSubscription implements Subscription {
  readonly done: Promise<void>
  readonly #source: LinkSource
  readonly #place: SubscriptionPlace
  readonly #deliver: (delivery: Delivery) => void
  readonly #ended = new AbortController()
  #finish!: () => void
  #fail!: (error: unknown) => void
  #closed: Promise<void> | undefined
  #isLost = false
  #hasReleased = false
  #link: ServerConsumer | undefined
  #linkEnded = new AbortController()
  #linkClosed: Promise<unknown> = Promise.resolve()

  constructor(source: LinkSource, place: SubscriptionPlace, deliver: (delivery: Delivery) => void) {
    this.#source = source
    this.#place = place
    this.#deliver = deliver
    this.done = new Promise((resolve, reject) => {
      this.#finish = resolve
      this.#fail = reject
    })
    this.done.catch(() => {}) // a subscriber that ignores `done` must not end the process
  }

  async start(): Promise<void> {
    const { connection, prefetches } = this.#place
    const { signal } = this.#ended
    await connection.ready(signal)
    const { lost } = connection
    lost.addEventListener('abort', () => this.#lose(lost.reason), { once: true, signal })
    const { topic, prefetch } = this.#source.options
    await this.#openLink(Math.min(prefetch, prefetches.get(topic) ?? prefetch))
  }

  async #openLink(prefetch: number): Promise<void> {
    this.#ended.signal.throwIfAborted()
    const { clock } = this.#place
    const { options, createLink } = this.#source
    const limit = new ByteLimit({ prefetch, prefetchMax: options.prefetch })
    this.#linkEnded = new AbortController()
    const { signal } = this.#linkEnded
    this.#link = createLink({ ...options, prefetch })
    const opening = this.#link.open({
      signal,
      isPaused: () => limit.wanted !== undefined,
      deliver: (message, redelivered, acknowledge) => this.#accept(limit, message, redelivered, acknowledge),
      lose: (reason) => {
        if (!signal.aborted) this.#lose(reason)
      },
    })
    await within(clock, OPEN_MS, orAbort(opening, this.#ended.signal))
  }

  #closeLink(): Promise<unknown> {
    const link = this.#link
    this.#link = undefined
    this.#linkEnded.abort(this.#ended.signal.reason)
    if (link !== undefined) this.#linkClosed = within(this.#place.clock, CLOSE_MS, link.close())
    return this.#linkClosed
  }

  async #replaceLink(prefetch: number): Promise<void> {
    if (this.#hasReleased)
      throw new Error('the prefetch must change, and released messages need a new subscription')
    await this.#closeLink()
    await this.#openLink(prefetch)
  }

  close(): Promise<void> {
    this.#closed ??= this.#close()
    return this.#closed
  }

  async #close(): Promise<void> {
    const { life } = this.#place
    this.#ended.abort(new DOMException('the subscription was closed', 'AbortError'))
    life.forget(this)
    const closing = this.#closeLink().catch(() => {})
    // The server confirms nothing over a lost link, so the next subscription need not wait for the replies.
    if (!this.#isLost) await closing
    this.#finish()
  }

  #lose(reason: unknown): void {
    if (this.#ended.signal.aborted) return
    const error = brokerUnavailable(this.#place.connection.label, reason)
    this.#isLost = true
    this.#ended.abort(error)
    this.#fail(error)
    void this.close()
  }

  #accept(limit: ByteLimit, message: Message, redelivered: boolean, acknowledge: () => void): void {
    if (this.#ended.signal.aborted || limit.wanted !== undefined) return
    const bytes = bytesOf(message)
    limit.add(bytes)
    if (limit.wanted !== undefined) this.#place.prefetches.set(this.#source.options.topic, limit.wanted)
    let isSettled = false
    const settle = (act: () => void): void => {
      if (isSettled || this.#ended.signal.aborted) return
      isSettled = true
      act()
      limit.settle(bytes)
      if (limit.wanted !== undefined && limit.isEmpty)
        this.#replaceLink(limit.wanted).catch((error: unknown) => this.#lose(error))
    }
    try {
      this.#deliver({
        message,
        redelivered,
        ack: () => settle(() => this.#acknowledge(acknowledge)),
        // The server still counts the message as unacknowledged and delivers it after `close`.
        release: () =>
          settle(() => {
            this.#hasReleased = true
          }),
      })
    } catch (error) {
      this.#lose(error) // thrown by the subscriber
    }
  }

  #acknowledge(acknowledge: () => void): void {
    try {
      acknowledge()
    } catch (error) {
      this.#lose(error) // the driver refuses to write, because the connection is gone
    }
  }
}

function bytesOf({ payload, headers }: Message): number {
  let bytes = Buffer.byteLength(payload ?? '') // a message of another program may have none
  for (const name in headers) bytes += name.length + String(headers[name]).length
  return bytes
}
