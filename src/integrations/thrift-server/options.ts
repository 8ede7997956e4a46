import { isIPv4 } from 'node:net'
import * as v from 'valibot'
import type { WorkDefinition } from '../../api/internals.ts'
import type { LockEngine } from '../../concurrency/lock/engine.ts'
import type { Log } from '../../core/diagnostics/log.ts'
import { checkArguments } from '../../core/validation/arguments.ts'
import {
  count,
  durationMs,
  flag,
  objectWith,
  ownLog,
  resolveOptions,
  storedName,
  valueThat,
} from '../../core/validation/option-schemas.ts'
import type { IdGenerator } from '../../id/permuted-ids.ts'
import { acceptedTokens, pem, UNAUTHENTICATED } from '../../primitives/thrift/secret-options.ts'
import { DRAIN_TIMEOUT_MS } from '../../primitives/worker/drain.ts'

const Options = v.object({
  /** The port to listen on. Pass 0 to get a free port. */
  port: count(0, 65_535),
  /**
   * The address to listen on. A non-loopback address requires a secret in `token`, and either `tls` or `allowPlaintext`.
   * Default `127.0.0.1`.
   */
  host: v.optional(storedName(253), '127.0.0.1'),
  /**
   * The secret that clients must send, of 16 to 1,000 characters of printable ASCII. During a rotation, pass
   * a list of the valid tokens. Required, even on loopback: `undefined` is rejected, and only
   * `'unauthenticated'` admits every client.
   */
  token: acceptedTokens,
  /** The server's certificate and key, as PEM. Default: no TLS. */
  tls: v.optional(v.object({ cert: pem, key: pem }, 'must be { cert, key }')),
  /**
   * Allows a non-loopback host without TLS. Use it on an encrypted network, such as a service mesh. Default
   * false.
   */
  allowPlaintext: v.optional(flag, false),
  /**
   * The only jobs and sagas that clients can start, read, signal and cancel. The server does not run them: a worker
   * does. Default: none.
   */
  work: v.optional(valueThat<readonly WorkDefinition[]>('an array', Array.isArray), []),
  /** The engine that stores the clients' locks. By default, locks are kept in the store. */
  lockEngine: v.optional(objectWith<LockEngine>('a lock engine', 'enqueue', 'renew', 'release')),
  /** The id generator. The default uses the database's counter, instance 0 and the counter's stored key. */
  ids: v.optional(objectWith<IdGenerator>('an id generator', 'fill', 'next')),
  /** The maximum size of a request. Default 2,000,000. */
  maxPayloadBytes: v.optional(count(4_096, 100_000_000), 2_000_000),
  /**
   * The maximum number of open connections. At this limit, a new connection replaces an unauthenticated one,
   * or is closed if there is none. At most half of the connections can wait for a lock or a work item.
   * Default 500.
   */
  maxConnections: v.optional(count(1, 100_000), 500),
  /** The maximum number of locks that clients hold or wait for through this server. Default 10,000. */
  maxLocks: v.optional(count(1, 1_000_000), 10_000),
  /** An idle connection is closed after this time. Default 60,000. */
  idleTimeoutMs: v.optional(durationMs(), 60_000),
  /**
   * The timeout for each of these client actions: authenticating, sending a request, reading a reply.
   * Default 10,000.
   */
  transferTimeoutMs: v.optional(durationMs(), 10_000),
  /** The timeout for one call, in addition to its `waitTimeoutMs`. Default 30,000. */
  callTimeoutMs: v.optional(durationMs({ max: 3_600_000 }), 30_000),
  /** How long `stop` waits for calls in flight. Default 25,000. */
  drainTimeoutMs: v.optional(durationMs({ min: 0 }), DRAIN_TIMEOUT_MS),
  /** Receives warnings and errors. Default: the logger of `hf`. */
  log: ownLog,
})

export type ServeThriftOptions = v.InferInput<typeof Options>
export type Settings = v.InferOutput<typeof Options> & { readonly log: Log }

/** The longest `waitTimeoutMs` and `ttlMs` of a request. */
export const DURATION_MAX_MS = 3_600_000

export function resolveSettings(given: ServeThriftOptions, defaultLog: Log): Settings {
  const resolved = resolveOptions('serveThrift', Options, given)
  const settings = { ...resolved, log: resolved.log ?? defaultLog }
  const { host, token, tls, allowPlaintext } = settings
  if (isLoopback(host)) return settings
  checkArguments(
    'serveThrift',
    token !== UNAUTHENTICATED || 'a host other than loopback needs a token',
    tls !== undefined ||
      allowPlaintext ||
      'a host other than loopback needs TLS, unless plaintext is allowed',
  )
  return settings
}

export function isLoopback(host: string): boolean {
  return host === 'localhost' || host === '::1' || (isIPv4(host) && host.startsWith('127.'))
}
