import type { Log } from '../../../core/diagnostics/log.ts'
import type { Clock } from '../../../core/time/clock.ts'
import { BrokerConnection } from '../connection.ts'
import type { JetStreamLike, NatsConnectionLike } from './nats-client.ts'

interface ObservedConnection {
  readonly connection: BrokerConnection
  close(): void
}

/**
 * Tracks the state of the connection that `jetstream` uses. The cast is needed because `getConnection` is not
 * part of the driver's public interface.
 */
export function observeConnection(
  jetstream: JetStreamLike,
  { clock, log }: { readonly clock: Clock; readonly log: Log },
): ObservedConnection {
  const driver = (jetstream as { getConnection?(): NatsConnectionLike }).getConnection?.()
  const address = () => driver?.getServer()
  const connection = new BrokerConnection({ broker: 'nats', address, clock, log })
  if (driver === undefined) return { connection, close: () => connection.close() }
  const events = driver.status()
  followConnectionEvents(events, connection).catch(() => {}) // the adapter also works without status events
  if (driver.isClosed()) connection.down(CLOSED)
  return {
    connection,
    close: () => {
      ;(events as { stop?(): void }).stop?.() // ends the iteration and removes the driver's listener
      connection.close()
    },
  }
}

const CLOSED = new Error(
  'the NATS driver has closed the connection permanently; connect with maxReconnectAttempts: -1 so that it keeps reconnecting',
)

async function followConnectionEvents(
  events: AsyncIterable<{ readonly type: string }>,
  connection: BrokerConnection,
): Promise<void> {
  for await (const { type } of events) {
    if (type === 'disconnect') connection.down()
    else if (type === 'reconnect') connection.up()
    else if (type === 'close') connection.down(CLOSED)
  }
}
