/**
 * The subscription logic that Kafka, RabbitMQ and NATS share: opening, acknowledging and closing.
 *
 * Each adapter supplies a `ServerConsumer`, which reads one partition over one connection. If that consumer
 * is lost, the subscription ends and `done` rejects. Reconnecting silently would redeliver unacknowledged
 * messages while the application still holds the first copies, so memory would grow with each reconnect.
 * Instead, the subscriber discards its waiting messages and subscribes again, which also reloads the group's
 * position.
 *
 * States:
 * - opening: lasts until `ServerConsumer.open` resolves. Times out after `OPEN_MS`.
 * - open: messages are passed to the subscriber, and acknowledgments to the server.
 * - paused: the prefetch must change to suit the message sizes (byte-limit.ts). Further deliveries are
 *   dropped without an acknowledgment. When the subscriber has settled all its messages, a new consumer with
 *   the new prefetch opens and receives the dropped messages again.
 * - ended: `close` was called, or the consumer or the connection was lost. Deliveries and acknowledgments are
 *   ignored. The server redelivers unacknowledged messages to the next subscription.
 *
 * Invariants:
 * - The subscriber holds at most `prefetch` unsettled messages, however often connections break.
 * - `ServerConsumer.close` is called exactly once per consumer, even if `open` failed or never finished.
 */
import { orAbort } from '../../core/time/abort.ts'
import type { Clock } from '../../core/time/clock.ts'
import { deferred } from '../../core/time/deferred.ts'
import { within } from '../../core/time/timer.ts'
import type { Delivery, GroupPosition, Message, SubscribeOptions, Subscription } from './broker.ts'
import { ByteLimit } from './byte-limit.ts'
import type { BrokerConnection } from './connection.ts'
import type { BrokerLifecycle } from './lifecycle.ts'
import { type Throttled, withinUnthrottled } from './throttle.ts'
import { brokerUnavailable } from './unavailable.ts'

/** These timeouts are needed because an unhealthy server may never reply. */
const OPEN_MS = 10_000
const CLOSE_MS = 5_000

/** Reads one partition from a broker server. Each adapter implements this interface. */
export interface ServerConsumer {
  /** True if a lower prefetch would reorder the messages. The subscription then never pauses, and has no limit in bytes. */
  readonly hasFixedPrefetch?: boolean
  /** Starts the consumer. Resolves when it is ready to receive messages. */
  open(events: ServerConsumerEvents): Promise<void>
  /**
   * Stops the deliveries, and resolves when the server has received the pending acknowledgments. Must also
   * release the resources of a failed or unfinished `open`.
   */
  close(): Promise<unknown>
  /** See `Subscription.groupPosition`. */
  groupPosition?(): GroupPosition | undefined
}

type DeliveryNotes = Pick<Delivery, 'isReread' | 'mayBeDeleted'>

export interface ServerConsumerEvents {
  /** Aborted when the consumer is closed or lost. */
  readonly signal: AbortSignal
  /** Returns true if the subscription drops all further deliveries from this consumer. */
  isPaused(): boolean
  /**
   * Passes a message to the subscriber. `acknowledge` is called at most once, and never after the
   * subscription has ended.
   */
  deliver(message: Message, redelivered: boolean, acknowledge: () => void, notes?: DeliveryNotes): void
  /** Ends the subscription with an error, for example if the server has stopped delivering. */
  fail(reason: unknown): void
}

interface SubscriptionRequest {
  readonly options: SubscribeOptions
  readonly createConsumer: (options: SubscribeOptions) => ServerConsumer
}

interface SubscriptionContext extends Throttled {
  /**
   * Remembers each topic's prefetch for new subscriptions. If they started with the full prefetch, large
   * messages could break the connection.
   */
  readonly prefetches: Map<string, number>
  readonly lifecycle: BrokerLifecycle<ServerSubscription>
  readonly connection: BrokerConnection
  readonly clock: Clock
}

/**
 * Opens a server consumer and passes its messages to `deliver`. Rethrows permanent errors unchanged, and
 * wraps other errors in BROKER_UNAVAILABLE.
 */
export async function openSubscription(
  request: SubscriptionRequest,
  context: SubscriptionContext,
  deliver: (delivery: Delivery) => void,
): Promise<Subscription> {
  const { lifecycle, connection } = context
  const subscription = new ServerSubscription(request, context, deliver)
  try {
    return await lifecycle.startSubscription(subscription, () => subscription.start())
  } catch (error) {
    lifecycle.assertOpen()
    throw brokerUnavailable(connection.label, error)
  }
}

export class ServerSubscription implements Subscription {
  readonly #done = deferred<void>()
  readonly done: Promise<void> = this.#done.promise
  /** Defined if the adapter's consumers have a position. */
  groupPosition?: () => GroupPosition | undefined
  readonly #request: SubscriptionRequest
  readonly #context: SubscriptionContext
  readonly #deliver: (delivery: Delivery) => void
  readonly #ended = new AbortController()
  #closed: Promise<void> | undefined
  #isLost = false
  #hasReleased = false
  #consumer: ServerConsumer | undefined
  #consumerEnded = new AbortController()
  #consumerClosed: Promise<unknown> = Promise.resolve()

  constructor(
    request: SubscriptionRequest,
    context: SubscriptionContext,
    deliver: (delivery: Delivery) => void,
  ) {
    this.#request = request
    this.#context = context
    this.#deliver = deliver
  }

  async start(): Promise<void> {
    const { connection, prefetches } = this.#context
    const { signal } = this.#ended
    await connection.ready(signal)
    const { lost } = connection
    lost.addEventListener('abort', () => this.#fail(lost.reason), { once: true, signal })
    const { topic, prefetch } = this.#request.options
    await this.#openConsumer(Math.min(prefetch, prefetches.get(topic) ?? prefetch))
  }

  async #openConsumer(prefetch: number): Promise<void> {
    this.#ended.signal.throwIfAborted()
    const { clock } = this.#context
    const { options, createConsumer } = this.#request
    this.#consumerEnded = new AbortController()
    const { signal } = this.#consumerEnded
    const consumer = createConsumer({ ...options, ...this.#reached(), prefetch })
    this.#consumer = consumer
    const limit = consumer.hasFixedPrefetch
      ? undefined
      : new ByteLimit({ prefetch, maxPrefetch: options.prefetch })
    const opening = consumer.open({
      signal,
      isPaused: () => limit?.nextPrefetch !== undefined,
      deliver: (message, redelivered, acknowledge, notes) =>
        this.#accept(limit, { message, redelivered, ...notes }, acknowledge),
      fail: (reason) => {
        if (!signal.aborted) this.#fail(reason)
      },
    })
    await withinUnthrottled(clock, OPEN_MS, this.#context, orAbort(opening, this.#ended.signal))
    if (consumer.groupPosition !== undefined) this.groupPosition = consumer.groupPosition.bind(consumer)
  }

  /** Returns the options with which a new consumer continues from the position of the one that it replaces. */
  #reached(): Pick<SubscribeOptions, 'stored'> {
    const position = this.groupPosition?.()
    return position ? { stored: { ...position, furthestOffset: position.next.offset, mayRewind: true } } : {}
  }

  #closeConsumer(): Promise<unknown> {
    const consumer = this.#consumer
    this.#consumer = undefined
    this.#consumerEnded.abort(this.#ended.signal.reason)
    if (consumer !== undefined) this.#consumerClosed = within(this.#context.clock, CLOSE_MS, consumer.close())
    return this.#consumerClosed
  }

  async #replaceConsumer(prefetch: number): Promise<void> {
    if (this.#hasReleased)
      throw new Error(
        'cannot change the prefetch of a subscription that has released messages; subscribe again',
      )
    await this.#closeConsumer()
    await this.#openConsumer(prefetch)
  }

  close(): Promise<void> {
    this.#closed ??= this.#close()
    return this.#closed
  }

  async #close(): Promise<void> {
    const { lifecycle } = this.#context
    this.#ended.abort(new DOMException('the subscription was closed', 'AbortError'))
    lifecycle.forget(this)
    const closing = this.#closeConsumer().catch(() => {})
    // Do not wait for a lost consumer to close, because the server would not reply.
    if (!this.#isLost) await closing
    this.#done.resolve()
  }

  #fail(reason: unknown): void {
    if (this.#ended.signal.aborted) return
    const error = brokerUnavailable(this.#context.connection.label, reason)
    this.#isLost = true
    this.#ended.abort(error)
    this.#done.reject(error)
    void this.close()
  }

  #accept(
    limit: ByteLimit | undefined,
    received: Omit<Delivery, 'ack' | 'release'>,
    acknowledge: () => void,
  ): void {
    if (this.#ended.signal.aborted || limit?.nextPrefetch !== undefined) return
    const bytes = messageBytes(received.message)
    limit?.add(bytes)
    if (limit?.nextPrefetch !== undefined)
      this.#context.prefetches.set(this.#request.options.topic, limit.nextPrefetch)
    let isSettled = false
    const settle = (act: () => void): void => {
      if (isSettled || this.#ended.signal.aborted) return
      isSettled = true
      act()
      limit?.settle(bytes)
      if (limit?.nextPrefetch !== undefined && limit.isEmpty)
        this.#replaceConsumer(limit.nextPrefetch).catch((error: unknown) => this.#fail(error))
    }
    try {
      this.#deliver({
        ...received,
        ack: () => settle(() => this.#acknowledge(acknowledge)),
        // The server is not notified. It redelivers the message after this subscription has closed.
        release: () =>
          settle(() => {
            this.#hasReleased = true
          }),
      })
    } catch (error) {
      this.#fail(error) // thrown by the subscriber
    }
  }

  #acknowledge(acknowledge: () => void): void {
    try {
      acknowledge()
    } catch (error) {
      this.#fail(error) // the driver throws if its connection is closed
    }
  }
}

function messageBytes({ payload, headers }: Message): number {
  let bytes = Buffer.byteLength(payload ?? '') // a message from another program may lack a payload
  for (const name in headers) bytes += name.length + String(headers[name]).length
  return bytes
}
