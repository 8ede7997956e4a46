import type { Log } from '../../../core/diagnostics/log.ts'
import { orAbort } from '../../../core/time/abort.ts'
import type { Clock } from '../../../core/time/clock.ts'
import { BrokerConnection } from '../connection.ts'
import type { RabbitChannelLike, RabbitConnectionLike } from './rabbitmq-client.ts'

/** Each connection gets one permanent 'error' listener, because an unhandled error crashes the process. */
const guarded = new WeakSet<RabbitConnectionLike>()

/** Opens channels on the application's connection and observes its state. */
export class RabbitChannels {
  readonly connection: BrokerConnection
  readonly #driver: RabbitConnectionLike
  readonly #unlisten: () => void

  constructor(driver: RabbitConnectionLike, { clock, log }: { readonly clock: Clock; readonly log: Log }) {
    // Never remove this listener: the connection outlives the adapter and may have no other listener.
    if (!guarded.has(driver)) driver.on('error', () => {})
    guarded.add(driver)
    this.#driver = driver
    const address = () => addressOf(driver)
    const connection = new BrokerConnection({ broker: 'rabbitmq', address, clock, log })
    this.connection = connection

    const onError = (error: unknown): void => {
      // The driver also reports errors of the application's own channels here.
      if (!driver.ready && (error as Error | undefined)?.name !== 'AMQPChannelError') connection.down(error)
    }
    const onConnection = (): void => connection.up()
    const onBlocked = (reason: string): void =>
      log.warn('RabbitMQ has blocked publishing', { address: address(), reason })
    driver.on('error', onError)
    driver.on('connection', onConnection)
    driver.on('connection.blocked', onBlocked)
    this.#unlisten = () => {
      driver.removeListener('error', onError)
      driver.removeListener('connection', onConnection)
      driver.removeListener('connection.blocked', onBlocked)
    }
    // The driver reports each outage only once, possibly before the listeners above were added.
    if (!driver.ready) connection.down(lastErrorOf(driver))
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

  close(): void {
    this.#unlisten()
    this.connection.close()
  }
}

/** Private fields of the driver. Only logs and errors use them, so a missing field is harmless. */
interface Internals {
  readonly _opt?: {
    readonly hosts?: readonly { readonly hostname: string; readonly port: string | number }[]
  }
  readonly _socket?: { readonly errored?: Error | null }
}

function addressOf(driver: RabbitConnectionLike): string | undefined {
  return (driver as Internals)._opt?.hosts?.map(({ hostname, port }) => `${hostname}:${port}`).join(', ')
}

function lastErrorOf(driver: RabbitConnectionLike): Error | undefined {
  return (driver as Internals)._socket?.errored ?? undefined
}
