import { isHoldfastError } from '../../../core/errors/errors.ts'
import type { Clock } from '../../../core/time/clock.ts'
import type { SubscribeOptions } from '../broker.ts'
import type { ServerConsumer, ServerConsumerEvents } from '../subscription.ts'
import type { RabbitChannels } from './channels.ts'
import { fromDelivery, keepBytes } from './envelope.ts'
import type { RabbitChannelLike } from './rabbitmq-client.ts'

/**
 * By default, RabbitMQ 4 deletes a message from a quorum queue after 20 deliveries. Each end of a subscription counts
 * against all prefetched messages, even though no handler may have seen them.
 */
const SAFE_DELIVERIES_MAX = 10

/** How often a consumer checks that no other store has taken its group over. Until it leaves, the other one gets nothing. */
const OWNER_CHECK_MS = 5_000

interface RabbitConsumerContext {
  readonly channels: RabbitChannels
  readonly clock: Clock
  readonly queue: string
  /** Creates or checks the queues of the group, unless this process has already done so. */
  readonly declare: () => Promise<void>
  /** Marks the queue as this store's, or throws GROUP_TAKEN. Undefined if the queue has no mark. */
  readonly claim: (() => Promise<void>) | undefined
  /** Makes the next `declare` create the queues again, in case they were deleted. */
  readonly forget: () => void
}

/**
 * Consumes one queue over a separate channel. When the channel closes, RabbitMQ returns all unacknowledged
 * messages to the front of the queue, in order.
 *
 * However, a quorum queue places them behind any messages that were returned earlier and have not been
 * redelivered yet. The order is therefore only preserved if each consumer receives all messages that the
 * previous one returned, which is why the prefetch must never decrease.
 */
export class RabbitConsumer implements ServerConsumer {
  readonly hasFixedPrefetch = true
  readonly #options: SubscribeOptions
  readonly #context: RabbitConsumerContext
  #channel: RabbitChannelLike | undefined
  #isConsuming = false

  constructor(options: SubscribeOptions, context: RabbitConsumerContext) {
    this.#options = options
    this.#context = context
  }

  async open({ signal, deliver, fail }: ServerConsumerEvents): Promise<void> {
    const { channels, clock, declare, claim, queue } = this.#context
    const { topic, prefetch, mayDecodeId } = this.#options
    const end = (reason: unknown): void => {
      this.#isConsuming = false
      fail(reason)
    }
    const channel = await channels.open(signal)
    this.#channel = channel
    keepBytes(channel)
    channel.on('error', end)
    channel.on('close', () => end(new Error('the channel was closed')))
    // The server cancels the consumer if the queue was deleted or has lost its leader.
    channel.on('basic.cancel', (_tag, error) => end(error))
    await declare()
    await claim?.()
    await channel.basicQos({ prefetchCount: prefetch })
    await channel.basicConsume({ queue }, (message) => {
      const tag = message.deliveryTag as number
      deliver(
        fromDelivery(message, { topic, mayDecodeId, queue, nowMs: clock.now() }),
        message.redelivered ?? false,
        () => channel.basicAck({ deliveryTag: tag }),
        { mayBeDeleted: Number(message.headers?.['x-delivery-count']) >= SAFE_DELIVERIES_MAX },
      )
    })
    this.#isConsuming = true
    // The first deliveries already count, so wait for them, in case the subscriber closes at once. They precede the
    // queue's answer to this request.
    await channel.queueDeclare({ queue, passive: true })
    if (claim !== undefined) this.#watchOwner(claim, signal).catch(fail)
  }

  async #watchOwner(claim: () => Promise<void>, signal: AbortSignal): Promise<never> {
    for (;;) {
      await this.#context.clock.sleep(OWNER_CHECK_MS, signal)
      // The consumer's own channel reveals an outage.
      await claim().catch((error: unknown) => {
        if (isHoldfastError(error, 'GROUP_TAKEN')) throw error
      })
    }
  }

  async close(): Promise<void> {
    if (!this.#isConsuming) this.#context.forget()
    await this.#channel?.close()
  }
}
