import type { Message, PublishResult } from '../broker.ts'
import { ID_HEADER } from '../envelope.ts'
import { refused, refusedPermanently } from '../refused.ts'
import { destinationUnavailable } from '../unavailable.ts'
import { type RabbitAddress, refusalOfEnvelope, toRabbit } from './envelope.ts'
import type { RabbitChannelLike, RabbitMessageLike } from './rabbitmq-client.ts'

/**
 * A channel with publisher confirms. Each exchange has one, because RabbitMQ closes or blocks the whole channel
 * if one exchange fails. The adapter replaces the channel if it closes or times out.
 */
export class PublisherChannel {
  readonly #channel: RabbitChannelLike
  /** Identifies the messages that RabbitMQ has returned as unroutable. */
  readonly #returned: string[] = []

  static async open(channel: RabbitChannelLike): Promise<PublisherChannel> {
    await channel.confirmSelect()
    return new PublisherChannel(channel)
  }

  private constructor(channel: RabbitChannelLike) {
    this.#channel = channel
    channel.on('basic.return', (message) => void this.#returned.push(identityOf(message)))
  }

  get usable(): boolean {
    return this.#channel.active
  }

  /** Publishes a message and waits for the server's confirmation. Never rejects. */
  async send(message: Message, to: RabbitAddress, frameMax: number): Promise<PublishResult> {
    const content = toRabbit(message, to)
    const refusal = refusalOfEnvelope(content[0], frameMax)
    if (refusal !== undefined) return refusedPermanently('rabbitmq', refusal)
    try {
      await this.#channel.basicPublish(...content)
      // Wait one turn of the event loop to learn whether the message was unroutable. RabbitMQ sends
      // `basic.return` before the confirmation, but the driver emits it late.
      await new Promise((resolve) => setImmediate(resolve))
      const at = this.#returned.length === 0 ? -1 : this.#returned.indexOf(identityOf(content[0]))
      if (at < 0) return { kind: 'stored' }
      this.#returned.splice(at, 1)
      const reason = `no queue of exchange ${to.exchange} is bound to its routing key; bind a queue, or set mandatory: false if RabbitMQ may drop such messages`
      return refused('rabbitmq', reason)
    } catch (cause) {
      const { code = '', message } = cause as { code?: string; message: string }
      if (!['NACK', 'NOT_FOUND', 'ACCESS_REFUSED'].includes(code)) return { kind: 'unknown', error: cause }
      const reason = code === 'NACK' ? 'one of its queues is full or has failed' : message
      return {
        kind: 'unavailable',
        error: destinationUnavailable('rabbitmq', `exchange ${to.exchange}`, reason, { cause }),
      }
    }
  }

  close(): Promise<void> {
    return this.#channel.close()
  }
}

function identityOf({
  exchange,
  routingKey,
  headers,
}: Pick<RabbitMessageLike, 'exchange' | 'routingKey' | 'headers'>): string {
  return `${exchange}\0${routingKey}\0${headers?.[ID_HEADER]}`
}
