import { type AddressInfo, connect, createServer, type Socket } from 'node:net'

/** `up` is from the client to the server. `down` is from the server to the client. */
export type Direction = 'up' | 'down'

export interface TcpProxyOptions {
  readonly target: { readonly host: string; readonly port: number }
  /** The port on which the proxy listens. Default: a free one. */
  readonly port?: number
  /**
   * Inspects each chunk before it is forwarded. On loopback, a short message arrives as one chunk.
   *
   * - Return `cut` to drop the chunk and reset both sockets.
   * - Return `cut-after` to forward the chunk, then close the receiver's socket and reset the sender's.
   * - Return `silence` to drop the chunk and all later data of this connection. Both sockets stay open.
   * - Return a promise to hold the chunk, and the data behind it, until the promise resolves.
   * - Return undefined to forward the chunk normally.
   */
  readonly onChunk?: (
    chunk: Buffer,
    direction: Direction,
    connection: number,
  ) => 'cut' | 'cut-after' | 'silence' | Promise<void> | undefined
}

/** A TCP proxy that simulates network faults. */
export interface TcpProxy extends AsyncDisposable {
  readonly host: string
  readonly port: number
  /** The number of open connections. */
  readonly connections: number
  /** Delays all further data by `ms`, and preserves its order. */
  delay(ms: number): void
  /** Drops all data in `direction` (default: both directions). Connections stay open. */
  blackHole(direction?: Direction): void
  /** Resets all open connections. New connections still work. */
  cut(): void
  /** Resets every new connection immediately, as if the server were down. */
  refuse(): void
  /** Undoes `delay`, `blackHole` and `refuse`. Connections that have lost data stay broken. */
  heal(): void
  close(): Promise<void>
}

/** Starts a proxy on a free loopback port. The caller must close it. */
export async function tcpProxy({ target, port = 0, onChunk }: TcpProxyOptions): Promise<TcpProxy> {
  const pairs = new Set<readonly [Socket, Socket]>()
  const dropped = new Set<Direction>()
  let delayMs = 0
  let refusing = false
  let count = 0

  const server = createServer({ allowHalfOpen: true }, (client) => {
    const number = ++count
    client.on('error', () => client.destroy())
    if (refusing) {
      client.resetAndDestroy()
      return
    }
    const upstream = connect({ ...target, allowHalfOpen: true })
    const pair = [client, upstream] as const
    pairs.add(pair)
    const reset = (): void => {
      for (const socket of pair) if (!socket.destroyed) socket.resetAndDestroy()
      pairs.delete(pair)
    }
    let isSilent = false
    const forward = (from: Socket, to: Socket, direction: Direction): void => {
      // This queue keeps delayed chunks and the end of the stream in order.
      let queue: Promise<void> = Promise.resolve()
      const enqueue = (action: () => void): void => {
        const waitMs = delayMs
        const due = waitMs === 0 ? undefined : new Promise<void>((resolve) => setTimeout(resolve, waitMs))
        queue = queue.then(() => due).then(action)
      }
      from.setNoDelay(true)
      from.on('data', (chunk: Buffer) => {
        if (isSilent || dropped.has(direction)) return
        const verdict = onChunk?.(chunk, direction, number)
        if (verdict === 'cut') return reset()
        isSilent = verdict === 'silence'
        if (isSilent) return
        if (verdict instanceof Promise) queue = queue.then(() => verdict)
        enqueue(() => {
          if (to.destroyed || dropped.has(direction)) return
          if (verdict !== 'cut-after') return void to.write(chunk)
          pairs.delete(pair)
          from.resetAndDestroy()
          // Close the socket normally. After a TCP reset, the receiver might never read the chunk.
          to.resume().end(chunk)
        })
      })
      from.on('end', () => {
        if (!isSilent && !dropped.has(direction)) enqueue(() => void to.end())
      })
      from.on('error', reset)
      from.on('close', () => {
        if (upstream.destroyed && client.destroyed) pairs.delete(pair)
      })
    }
    forward(client, upstream, 'up')
    forward(upstream, client, 'down')
  })
  await new Promise<void>((resolve, reject) => {
    server.once('error', reject).listen(port, '127.0.0.1', resolve)
  })

  const cut = (): void => {
    for (const pair of pairs) for (const socket of pair) if (!socket.destroyed) socket.resetAndDestroy()
    pairs.clear()
  }
  async function close(): Promise<void> {
    cut()
    if (server.listening) await new Promise((resolve) => server.close(resolve))
  }
  return {
    host: '127.0.0.1',
    port: (server.address() as AddressInfo).port,
    get connections() {
      return pairs.size
    },
    delay: (ms) => {
      delayMs = ms
    },
    blackHole: (direction) => {
      for (const one of direction === undefined ? (['up', 'down'] as const) : [direction]) dropped.add(one)
    },
    cut,
    refuse: () => {
      refusing = true
    },
    heal: () => {
      delayMs = 0
      refusing = false
      dropped.clear()
    },
    close,
    [Symbol.asyncDispose]: close,
  }
}
