import type { Log } from '../../../core/diagnostics/log.ts'
import { orAbort } from '../../../core/time/abort.ts'
import type { Clock } from '../../../core/time/clock.ts'
import { within } from '../../../core/time/timer.ts'
import { BrokerConnection } from '../connection.ts'
import type { RabbitChannelLike, RabbitConnectionLike } from './rabbitmq-client.ts'

interface ChannelsOptions {
  readonly clock: Clock
  readonly log: Log
  readonly siblings: Set<BrokerConnection>
}

/** Owns one connection of the driver. Opens channels on it, and observes its state. */
export class RabbitChannels {
  readonly connection: BrokerConnection
  readonly #driver: RabbitConnectionLike
  readonly #clock: Clock
  #isClosed = false

  constructor(driver: RabbitConnectionLike, { clock, log, siblings }: ChannelsOptions) {
    this.#driver = driver
    this.#clock = clock
    const address = () => addressOf(driver)
    const connection = new BrokerConnection({ broker: 'rabbitmq', address, clock, log, siblings })
    this.connection = connection
    // This listener stays after `close`, because an unhandled error crashes the process.
    driver.on('error', (error) => {
      if (this.#isClosed || driver.ready) return
      if ((error as Error | undefined)?.name !== 'AMQPChannelError') connection.down(error)
    })
    driver.on('connection', () => connection.up())
    driver.on('connection.blocked', (reason) =>
      log.warn('RabbitMQ has blocked publishing', { address: address(), reason }),
    )
    if (!driver.ready) connection.down(lastErrorOf(driver))
  }

  /** The size of the largest frame that the driver sends. */
  get frameMax(): number {
    return (this.#driver as Internals)._state?.frameMax ?? Number.POSITIVE_INFINITY
  }

  /** Opens a channel. Throws BROKER_UNAVAILABLE if the driver is not connected. */
  async open(signal: AbortSignal): Promise<RabbitChannelLike> {
    await this.connection.ready(signal)
    const opening = this.#driver.acquire({ emitErrorsFromChannel: true }).then((channel) => {
      channel.on('error', () => {}) // the pending calls reject with the same error
      return channel
    })
    try {
      return await orAbort(opening, signal)
    } catch (error) {
      opening.then((late) => late.close()).catch(() => {}) // do not leak a channel that opens after the abort
      throw error
    }
  }

  /** Destroys the connection if it does not close within `timeoutMs`. A blocked connection gets no reply. */
  async close(timeoutMs: number): Promise<void> {
    this.#isClosed = true
    this.connection.close()
    if (this.#driver.ready) await within(this.#clock, timeoutMs, this.#driver.close()).catch(() => {})
    this.#driver.unsafeDestroy()
  }
}

/** Private fields of the driver. The adapter also works if one is missing. */
interface Internals {
  readonly _opt?: {
    readonly hosts?: readonly { readonly hostname: string; readonly port: string | number }[]
  }
  readonly _state?: { readonly frameMax?: number }
  readonly _socket?: { readonly errored?: Error | null }
}

function addressOf(driver: RabbitConnectionLike): string | undefined {
  return (driver as Internals)._opt?.hosts?.map(({ hostname, port }) => `${hostname}:${port}`).join(', ')
}

function lastErrorOf(driver: RabbitConnectionLike): Error | undefined {
  return (driver as Internals)._socket?.errored ?? undefined
}
