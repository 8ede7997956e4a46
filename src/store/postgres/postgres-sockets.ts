/**
 * Makes the connections of a pool notice that their server has vanished. By default, `pg` leaves that to the kernel, so
 * an attempt to connect keeps its place in the pool for two minutes, and a statement can wait for its reply forever.
 *
 * `connectionTimeoutMillis` is not a substitute, because it also limits the wait for a busy pool, and for a server that
 * is waking up.
 */
import type { Socket } from 'node:net'
import { unref } from '../../core/time/host-timers.ts'
import { sharedByCopies } from '../engine/shared-by-copies.ts'
import { originalOf } from '../orm/members.ts'
import type { PgPoolLike } from './postgres-client.ts'

/**
 * The timeout includes the DNS lookup, so it must allow for a lost DNS query, which is retried after five
 * seconds.
 */
const CONNECT_TIMEOUT_MS = 10_000
const LAST_WAIT_MS = 1_000
/** How long a connection that the client has ended waits for the server to end it too. */
const LINGER_MS = 2_000
export const KEEPALIVE_DELAY_MS = 30_000

/** The options of `pg` with which the application overrides these defaults. */
interface SocketOptions {
  readonly connectionTimeoutMillis?: number
  readonly keepAlive?: boolean
  readonly keepAliveInitialDelayMillis?: number
  readonly stream?: unknown
}

/** pg-native has no `connection`, and on workerd the stream has only some members of a socket. */
interface SocketClient {
  readonly connection?: { readonly stream?: Partial<Socket> }
}

/** The pools and clients that already have the socket defaults. */
const configured = sharedByCopies('configuredSockets', () => new WeakSet<object>())
/** The sockets of each pool whose server has not confirmed the login yet. */
const logins = sharedByCopies('logins', () => new WeakMap<object, Set<Socket>>())

/** Gives the connections of a `pg.Pool` a connect timeout and keepalive, unless the application has its own settings. */
export function setSocketDefaults(pool: PgPoolLike): void {
  const options: SocketOptions = Object(pool.options)
  if (configured.has(pool) || typeof pool.Client !== 'function' || options.stream !== undefined) return
  configured.add(pool)
  const pending = new Set<Socket>()
  logins.set(pool, pending)
  // `Reflect.set` does not throw if a wrapper around the pool forbids the assignment. Such a pool keeps the
  // driver's defaults.
  Reflect.set(pool, 'Client', withSocketDefaults(pool.Client, options, pending))
  // This covers the connections that the pool has already opened.
  pool.on?.('acquire', (client: SocketClient) => keepAlive(client, options))
}

/** Makes the pool's pending attempts to connect fail. They would keep `pool.end` waiting for a silent server. */
export function cancelLogins(pool: object): void {
  for (const socket of logins.get(pool) ?? []) socket.destroy()
}

/**
 * Wraps the constructor of `pg.Client`, because a pool emits no event before it connects. A subclass would not
 * do: `race` patches `pool.Client.prototype`, and would miss every client of the original class.
 */
function withSocketDefaults(
  Client: PgPoolLike['Client'],
  options: SocketOptions,
  pending: Set<Socket>,
): PgPoolLike['Client'] {
  return new Proxy(Client, {
    construct(target, parameters, newTarget) {
      const client = Reflect.construct(target, parameters, newTarget)
      const connect = originalOf(client, 'connect')
      client.connect = (...given: unknown[]) => {
        const result = connect(client, given)
        const socket: Socket | undefined = client.connection?.stream
        if (socket?.connecting !== true) return result
        socket.once('connect', () => keepAlive(client, options))
        if (options.connectionTimeoutMillis === undefined) limitConnect(socket)
        pending.add(socket)
        socket.once('close', () => pending.delete(socket))
        client.once('connect', () => {
          pending.delete(socket)
          limitLinger(client.connection.stream) // with TLS, this is no longer `socket`
        })
        return result
      }
      return client
    },
  })
}

function keepAlive(client: SocketClient, options: SocketOptions): void {
  if (options.keepAlive !== undefined || configured.has(client)) return
  configured.add(client)
  client.connection?.stream?.setKeepAlive?.(true, options.keepAliveInitialDelayMillis ?? KEEPALIVE_DELAY_MS)
}

/** Otherwise, a connection to a silent server would keep the process alive after it was closed. */
function limitLinger(socket: Socket): void {
  socket.once('finish', () => unref(setTimeout(() => socket.destroy(), LINGER_MS)))
}

/**
 * Applies the connect timeout. It uses two consecutive timers, so that a process that was paused can still
 * notice that its socket has connected.
 */
function limitConnect(socket: Socket): void {
  let timer = unref(setTimeout(waitOnceMore, CONNECT_TIMEOUT_MS - LAST_WAIT_MS))
  const stop = () => clearTimeout(timer)
  socket.once('connect', stop).once('close', stop)

  function waitOnceMore(): void {
    timer = unref(setTimeout(giveUp, LAST_WAIT_MS))
  }
  function giveUp(): void {
    const error = new Error(`connect ETIMEDOUT after ${CONNECT_TIMEOUT_MS} ms`)
    socket.destroy(Object.assign(error, { code: 'ETIMEDOUT', syscall: 'connect' }))
  }
}
