import type { Clock } from '../../core/clock.ts'
import type { Log } from '../../core/log.ts'
import { BrokerConnection } from '../connection.ts'
import type { JetStreamLike, NatsConnectionLike } from './nats-client.ts'

export interface ObservedConnection {
  readonly connection: BrokerConnection
  close(): void
}

/** Observes the connection behind `jetstream`. The driver declares `getConnection` only on its class. */
export function observeConnection(
  jetstream: JetStreamLike,
  { clock, log }: { readonly clock: Clock; readonly log: Log },
): ObservedConnection {
  const driver = (jetstream as { getConnection?(): NatsConnectionLike }).getConnection?.()
  const address = () => driver?.getServer()
  const connection = new BrokerConnection({ broker: 'nats', address, clock, log })
  if (driver === undefined) return { connection, close: () => connection.close() }
  const events = driver.status()
  follow(events, connection).catch(() => {}) // only the messages would be missing
  if (driver.isClosed()) connection.down(CLOSED)
  return {
    connection,
    close: () => {
      ;(events as { stop?(): void }).stop?.() // the driver's own way to end the iteration and remove the listener
      connection.close()
    },
  }
}

const CLOSED = new Error(
  'the driver has closed the connection for good; connect with maxReconnectAttempts: -1 so that it keeps trying',
)

async function follow(
  events: AsyncIterable<{ readonly type: string }>,
  connection: BrokerConnection,
): Promise<void> {
  for await (const { type } of events) {
    if (type === 'disconnect') connection.down()
    else if (type === 'reconnect') connection.up()
    else if (type === 'close') connection.down(CLOSED)
  }
}
