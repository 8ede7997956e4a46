import type { Message, PublishResult } from '../broker.ts'
import { refused } from '../refused.ts'
import { toEnvelope } from './envelope.ts'
import type { RabbitNames } from './names.ts'
import type { RabbitChannelLike } from './rabbitmq-client.ts'

/** A channel with publisher confirms. The adapter replaces it if it closes or times out. */
export class PublisherChannel {
  readonly #channel: RabbitChannelLike
  readonly #names: RabbitNames
  readonly #returned = new Set<string>()
  #sequence = 0

  static async open(channel: RabbitChannelLike, names: RabbitNames): Promise<PublisherChannel> {
    await channel.confirmSelect()
    return new PublisherChannel(channel, names)
  }

  private constructor(channel: RabbitChannelLike, names: RabbitNames) {
    this.#channel = channel
    this.#names = names
    channel.on('basic.return', (message) => {
      if (message.correlationId !== undefined) this.#returned.add(message.correlationId)
    })
  }

  get usable(): boolean {
    return this.#channel.active
  }

  /** Publishes a message and waits for the server's confirmation. Never rejects. */
  async send(message: Message, partition: number): Promise<PublishResult> {
    const correlationId = String(++this.#sequence)
    try {
      const exchange = this.#names.exchange(message.topic)
      await this.#channel.basicPublish(
        toEnvelope(message, { exchange, partition, correlationId }),
        Buffer.from(message.payload),
      )
      // Wait one turn of the event loop to learn whether the message was unroutable. RabbitMQ sends
      // `basic.return` before the confirmation, but the driver emits it late.
      await new Promise((resolve) => setImmediate(resolve))
      if (!this.#returned.delete(correlationId)) return { kind: 'stored' }
      const reason = `no queue is bound for partition ${partition} of topic ${JSON.stringify(message.topic)}; declare a group first`
      return refused('rabbitmq', reason)
    } catch (error) {
      return { kind: 'unknown', error }
    }
  }

  close(): Promise<void> {
    return this.#channel.close()
  }
}
