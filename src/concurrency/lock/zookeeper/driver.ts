import type { ZookeeperLike } from './zookeeper-client.ts'

/** The private fields of node-zookeeper-client 1.1.3 that this file uses. Other versions may lack them. */
interface DriverInternals {
  readonly connectionManager?: {
    on?(event: 'state', listener: (state: number) => void): void
    setState?(state: number): void
    readonly servers?: readonly unknown[]
    readonly chrootPath?: string
    pendingBuffer?: unknown
    xid?: number
    socket?: { destroy(): void }
    connectTimeoutHandler?: NodeJS.Timeout | null
  }
}

const DISCONNECTED = 0
const CLOSING = -1

/**
 * Discards a partly received packet when the connection is lost. The driver would append the next
 * connection's bytes to that packet, and crash with an uncaught parse error.
 *
 * Listens to the connection manager, because the client emits `disconnected` only after a complete handshake.
 */
export function discardPartialPackets(client: ZookeeperLike): void {
  const { connectionManager: manager } = client as DriverInternals
  manager?.on?.('state', (state) => {
    if (state === DISCONNECTED && manager.pendingBuffer) manager.pendingBuffer = null
  })
}

/**
 * The request id at which numbering restarts. It is well below the 32-bit limit, because the requests in the
 * driver's queue still need ids.
 */
const XID_MAX = 2 ** 31 - 2 ** 24

/**
 * Resets the request ids before they exceed 32 bits, as the Java client does. The driver would crash with an
 * uncaught error. This is safe, because the server only echoes the id in its reply.
 */
export function wrapRequestNumbers(client: ZookeeperLike): void {
  const { connectionManager: manager } = client as DriverInternals
  if (manager?.xid !== undefined && manager.xid >= XID_MAX) manager.xid = 1
}

/** Returns the path at the end of the connection string, below which the client keeps all nodes. */
export function chrootOf(client: ZookeeperLike): string {
  return (client as DriverInternals | undefined)?.connectionManager?.chrootPath ?? ''
}

export function hasSeveralServers(client: ZookeeperLike): boolean {
  return ((client as DriverInternals).connectionManager?.servers?.length ?? 0) > 1
}

/** Ends the connection, but not the session. Unless it is closed, the driver connects to the next server. */
export function dropConnection(client: ZookeeperLike): void {
  const { connectionManager: manager } = client as DriverInternals
  if (manager?.connectTimeoutHandler) clearTimeout(manager.connectTimeoutHandler)
  manager?.socket?.destroy()
}

/**
 * Shuts down a client without telling the server, so its session lasts until it expires. If the client is not connected,
 * the driver's `close` would send its request before the handshake, and then crash with an uncaught error.
 */
export function closeSilently(client: ZookeeperLike): void {
  const { connectionManager: manager } = client as DriverInternals
  if (manager?.setState === undefined) {
    client.close()
    return
  }
  manager.setState(CLOSING) // prevents a reconnection
  dropConnection(client)
}
