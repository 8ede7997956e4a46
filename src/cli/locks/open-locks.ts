import type { LockEngine } from '../../concurrency/lock/engine.ts'
import { EngineLocks } from '../../concurrency/lock/engine-locks.ts'
import { type EtcdLike, etcdLocks } from '../../concurrency/lock/etcd/index.ts'
import type { Locks } from '../../concurrency/lock/locks.ts'
import { type RedisLike, redisLocks } from '../../concurrency/lock/redis/index.ts'
import { storeLocks } from '../../concurrency/lock/store/store-engine.ts'
import { type ZookeeperLike, zookeeperLocks } from '../../concurrency/lock/zookeeper/index.ts'
import { consoleLog } from '../../core/diagnostics/log.ts'
import { errorText } from '../../core/errors/error-text.ts'
import { isHoldfastError } from '../../core/errors/errors.ts'
import type { Store } from '../../store/store.ts'
import { CliError, usageError } from '../cli-error.ts'
import { EXIT, type Invocation, textValue } from '../command.ts'
import { loadDriver } from '../load-driver.ts'
import { withStore } from '../open-store.ts'
import { type Ensemble, type LocksAddress, locksAddress } from './locks-address.ts'

const CONNECT_MS = 5_000

interface OpenedEngine {
  readonly engine: LockEngine
  close(): void
}

/**
 * Connects to the lock engine that the options select, calls `use`, and disconnects.
 * @throws CliError if the address is invalid, the server is unreachable or the driver is missing
 */
export async function withLocks<T>(
  invocation: Invocation,
  use: (locks: Locks, store?: Store) => Promise<T>,
): Promise<T> {
  const address = locksAddress(invocation)
  if (address.kind === 'store')
    return withStore(invocation, ({ store }) => use(new EngineLocks(storeLocks(store), consoleLog), store))
  const { engine, close } = await openLockEngine(address, textValue(invocation, 'prefix'))
  const locks = new EngineLocks(engine, consoleLog)
  try {
    return await use(locks)
  } catch (error) {
    // gRPC often omits the cause, so a failed TLS handshake can look like a server that is down.
    if ('tls' in address && isHoldfastError(error, 'LOCK_ENGINE_UNAVAILABLE'))
      error.message += ', or a TLS certificate was rejected (see caFile and certFile)'
    throw error
  } finally {
    await locks.close()
    close()
  }
}

export function openLockEngine(
  address: Exclude<LocksAddress, { kind: 'store' }>,
  prefix?: string,
): Promise<OpenedEngine> {
  switch (address.kind) {
    case 'redis':
      return openRedis(address, prefix === undefined ? {} : { prefix })
    case 'etcd':
      return openEtcd(address, prefix === undefined ? {} : { prefix })
    case 'zookeeper':
      return openZookeeper(address, prefix === undefined ? {} : { root: prefix })
  }
}

/** Adds the `ioredis` methods that only the command line needs. */
interface RedisClient extends RedisLike {
  on(event: 'error', listener: (error: Error) => void): unknown
  connect(): Promise<void>
  disconnect(): void
}

async function openRedis(
  { url, label }: { readonly url: string; readonly label: string },
  options: { prefix?: string },
): Promise<OpenedEngine> {
  const { Redis } = await loadDriver<{ Redis: new (url: string, options: object) => RedisClient }>(
    'ioredis',
    'Redis',
  )
  // Fail immediately if the first connection attempt fails. Once connected, reconnect after a failure,
  // because `holdfast studio` runs for a long time.
  let reconnectMs: number | null = null
  const client = new Redis(url, {
    lazyConnect: true,
    connectTimeout: CONNECT_MS,
    maxRetriesPerRequest: 0,
    retryStrategy: () => reconnectMs,
  })
  // `connect` rejects only with "Connection is closed". The `error` event has the actual cause.
  let why: Error | undefined
  client.on('error', (error) => {
    why ??= error
  })
  try {
    await client.connect()
    if (why !== undefined) throw why
  } catch (cause) {
    client.disconnect()
    throw unreachable(label, why ?? cause)
  }
  reconnectMs = 500
  return { engine: redisLocks(client, options), close: () => client.disconnect() }
}

async function openEtcd(
  { hosts, login, tls }: Ensemble,
  options: { prefix?: string },
): Promise<OpenedEngine> {
  // gRPC sends the host as the TLS server name, for which Node does not accept an IP address.
  const hasIpAddress = hosts.some((host) => /^(\[|[\d.]+:)/.test(host))
  if (tls && hasIpAddress) throw usageError('etcds:// needs host names instead of IP addresses')
  const { Etcd3 } = await loadDriver<{ Etcd3: new (options: object) => EtcdLike & { close(): void } }>(
    'etcd3',
    'etcd',
  )
  const [rootCertificate, certChain, privateKey] = [tls?.ca, tls?.cert, tls?.key].map(
    (pem) => pem && Buffer.from(pem),
  )
  const client = new Etcd3({
    hosts: hosts.map((host) => `${tls ? 'https' : 'http'}://${host}`),
    ...(tls && { credentials: { rootCertificate, certChain, privateKey } }),
    ...(login === undefined ? {} : { auth: login }),
  })
  return { engine: etcdLocks(client, options), close: () => client.close() }
}

async function openZookeeper(
  { hosts, login, path }: Ensemble,
  options: { root?: string },
): Promise<OpenedEngine> {
  const driver = await loadDriver<{
    createClient(
      servers: string,
      options: object,
    ): ZookeeperLike & { addAuthInfo(scheme: string, auth: Buffer): void }
  }>('node-zookeeper-client', 'ZooKeeper')
  const engine = zookeeperLocks(() => {
    const client = driver.createClient(`${hosts.join(',')}${path}`, { sessionTimeout: CONNECT_MS })
    if (login !== undefined) client.addAuthInfo('digest', Buffer.from(`${login.username}:${login.password}`))
    return client
  }, options)
  return { engine, close: () => {} }
}

function unreachable(label: string, cause: unknown): CliError {
  return new CliError(
    'LOCK_ENGINE_UNAVAILABLE',
    EXIT.unreachable,
    `${label} cannot be reached (${errorText(cause)}): check the connection string and that the server is running`,
    { cause },
  )
}
