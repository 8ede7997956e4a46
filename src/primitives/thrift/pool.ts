/** A process-wide pool of idle Thrift connections. They do not prevent the process from exiting. */
import { systemClock } from '../../core/time/clock.ts'
import { type Alarm, after } from '../../core/time/timer.ts'
import { ClientConnection, type ThriftAddress } from './client-connection.ts'

/**
 * How long after its creation a connection may be reused. Many Thrift servers give each connection a whole
 * worker, so a connection that stayed open would lock out the service's other clients.
 */
const REUSE_MS = 500
/** The maximum number of idle connections per address. */
const IDLE_MAX = 100

const idle = new Map<string, { readonly connection: ClientConnection; readonly alarm: Alarm }[]>()

export function takeConnection(address: ThriftAddress): ClientConnection {
  const key = keyOf(address)
  const entries = idle.get(key) ?? []
  for (let entry = entries.pop(); entry !== undefined; entry = entries.pop()) {
    if (entries.length === 0) idle.delete(key)
    entry.alarm.cancel()
    if (entry.connection.socket.destroyed) continue
    entry.connection.socket.ref()
    return entry.connection
  }
  return new ClientConnection(address)
}

/** Returns a connection to the pool. The connection must not have a call in flight. */
export function returnConnection(address: ThriftAddress, connection: ClientConnection): void {
  const key = keyOf(address)
  const entries = idle.get(key) ?? []
  const remainingMs = connection.createdAtMs + REUSE_MS - systemClock.monotonic()
  if (remainingMs <= 0 || entries.length >= IDLE_MAX) {
    connection.close()
    return
  }
  const expire = (): void => {
    entries.splice(entries.indexOf(entry), 1)
    if (entries.length === 0) idle.delete(key)
    connection.close()
  }
  const entry = { connection, alarm: after(systemClock, remainingMs, expire, { idle: true }) }
  connection.socket.unref()
  entries.push(entry)
  idle.set(key, entries)
}

/** The key includes the TLS settings, so that calls with different certificates never share a connection. */
function keyOf({ host, port, tls, transport }: ThriftAddress): string {
  return [host, port, transport, ...(tls ? [tls.ca, tls.cert, tls.key, tls.servername] : [])].join('\0')
}
