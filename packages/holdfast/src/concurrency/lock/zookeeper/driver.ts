import type { ZookeeperLike } from './zookeeper-client.ts'

/** The private fields of node-zookeeper-client 1.1.3 that this file uses. Other versions may lack them. */
interface DriverInternals {
  readonly connectionManager?: {
    on?(event: 'state', listener: (state: number) => void): void
    setState?(state: number): void
    pendingBuffer?: unknown
    socket?: { destroy(): void }
    connectTimeoutHandler?: NodeJS.Timeout | null
  }
}

const [DISCONNECTED, CLOSING] = [0, -1]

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
 * Shuts down a client that is not connected. The driver's `close` would send its request before the
 * handshake, and then crash with an uncaught error.
 */
export function closeUnconnected(client: ZookeeperLike): void {
  const { connectionManager: manager } = client as DriverInternals
  if (manager?.setState === undefined) {
    client.close()
    return
  }
  if (manager.connectTimeoutHandler) clearTimeout(manager.connectTimeoutHandler)
  manager.setState(CLOSING) // prevents a reconnection
  manager.socket?.destroy()
}
