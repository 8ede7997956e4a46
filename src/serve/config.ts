/** The rules for holdfast.json, the configuration of `holdfast serve`. */

import * as v from 'valibot'
import { checkArguments, isObject } from '../core/validation/arguments.ts'
import { isMalformed, whyMalformed } from '../core/validation/connection-string.ts'
import {
  count,
  durationMs,
  flag,
  resolveOptions,
  schemaName,
  storedName,
  valueThat,
} from '../core/validation/option-schemas.ts'
import { retryOption } from '../core/validation/retry-option.ts'
import { isLoopback } from '../integrations/thrift-server/options.ts'
import { THRIFT_QUERY } from '../participant/thrift/target.ts'
import { acceptedTokens, token } from '../primitives/thrift/secret-options.ts'

/** A schema for a string that must match `form`. Its error omits the value, which may contain a password. */
const address = (form: RegExp, wanted: string) =>
  v.custom<string>((value) => typeof value === 'string' && form.test(value), `must be ${wanted}`)
const connectionString = (form: RegExp, wanted: string) =>
  v.pipe(
    address(form, wanted),
    v.check(
      (value) => !isMalformed(value),
      ({ input }) => whyMalformed(input),
    ),
  )
export const DATABASE_ADDRESS = /^(postgres(ql)?:\/\/|sqlite:.)/
const database = connectionString(DATABASE_ADDRESS, 'postgres://… or sqlite:FILE')
const anyObject = valueThat<Record<string, unknown>>('an object', (value) => isObject('', value) === true)
const file = storedName(4_096)

export const SERVICE_NAME = /^[\w-]{1,40}$/

const Service = v.object({
  url: address(
    new RegExp(`^(https?://[^/?#@\\s]+(/[^?#\\s]*)?|thrifts?://[^/?#@\\s]+:\\d+/?${THRIFT_QUERY.source})$`),
    'http(s)://HOST/PATH or thrift(s)://HOST:PORT, the latter optionally with ?transport=framed&service=NAME',
  ),
  token: v.optional(token(16)),
  /** Lets `token` travel without TLS to a host other than loopback. */
  allowPlaintext: v.optional(flag, false),
  /** For thrifts://, the authorities to trust and the client's certificate. */
  tls: v.optional(
    v.object({ caFile: v.optional(file), certFile: v.optional(file), keyFile: v.optional(file) }),
  ),
  /** The topics whose events the service receives. */
  topics: v.optional(v.array(storedName(100), 'must be an array of names'), []),
  timeoutMs: v.optional(durationMs(), 30_000),
  /**
   * Limits this process's concurrent calls to the service, for steps and events together. Events get at most
   * half.
   */
  concurrencyPerWorker: v.optional(count(1, 10_000), 8),
  /** The retries of an event. The default lasts about three hours. */
  retry: retryOption({
    defaults: { maxAttempts: 500, initialDelayMs: 100, maxDelayMs: 30_000 },
    attemptsLimit: 1_000,
  }),
})

const Config = v.object({
  /** Holds the transactions, locks and ids. Its outbox is relayed too. */
  store: database,
  /** Additional databases whose outboxes are relayed. */
  databases: v.optional(v.array(database, 'must be an array of connection strings'), []),
  schema: v.optional(schemaName),
  services: v.optional(anyObject, {}),
  /** The Thrift port, for clients that submit transactions or use locks and ids. */
  listen: v.optional(
    v.object({
      port: v.optional(count(0, 65_535), 9090),
      host: v.optional(storedName(253)),
      token: acceptedTokens,
      tls: v.optional(v.object({ certFile: file, keyFile: file })),
      allowPlaintext: v.optional(flag),
      maxConnections: v.optional(count(1, 100_000)),
      maxPayloadBytes: v.optional(count(4_096, 100_000_000)),
    }),
  ),
  /** The HTTP port for `/health` and `/metrics`. */
  monitor: v.optional(v.object({ port: count(0, 65_535), host: v.optional(storedName(253), '127.0.0.1') })),
  locks: v.optional(
    connectionString(/^(rediss?|etcds?|zookeeper):\/\//, 'redis(s)://…, etcd(s)://… or zookeeper://…'),
  ),
  broker: v.optional(
    v.object({
      url: connectionString(
        /^((kafka|amqps?|nats|tls|postgres(ql)?):\/\/|sqlite:)./,
        'kafka://HOST:PORT,…, amqp(s)://…, nats://HOST:PORT,…, tls://HOST:PORT,… (NATS), postgres://… or sqlite:FILE',
      ),
      /** The options of the broker's adapter. */
      options: v.optional(anyObject, {}),
    }),
  ),
  ids: v.optional(v.object({ key: address(/^[\da-f]{16}$/i, '16 hexadecimal digits') })),
  /** If the process is killed, another process takes over its work after this time. */
  ttlMs: v.optional(durationMs({ min: 50 })),
})

export type ServiceConfig = v.InferOutput<typeof Service> & { readonly name: string }
export type BrokerConfig = NonNullable<ServeConfig['broker']>
export interface ServeConfig extends Omit<v.InferOutput<typeof Config>, 'services'> {
  readonly services: readonly ServiceConfig[]
}

/**
 * Checks the parsed content of the file `path`.
 * @throws CONFIG_INVALID
 */
export function resolveServeConfig(path: string, json: unknown): ServeConfig {
  const config = resolveOptions(path, Config, json)
  const services = Object.entries(config.services).map(([name, given]) => {
    const subject = `${path}: service "${name}"`
    checkArguments(
      subject,
      SERVICE_NAME.test(name) || 'the name must have 1 to 40 letters, digits, "_" or "-"',
    )
    const service = resolveOptions(subject, Service, given)
    checkArguments(
      subject,
      URL.canParse(service.url) || 'url is not a valid URL',
      service.tls === undefined || service.url.startsWith('thrifts:') || 'tls needs a thrifts:// url',
    )
    const { protocol, hostname } = new URL(service.url)
    checkArguments(
      subject,
      service.token === undefined ||
        protocol.endsWith('s:') ||
        isLoopback(hostname.toLowerCase().replace(/^\[|\]$/g, '')) ||
        service.allowPlaintext ||
        'the token would cross the network in plain text; use https:// or thrifts://, or set allowPlaintext',
    )
    return { ...service, name, topics: [...new Set(service.topics)] }
  })
  // Kafka's driver would mistake credentials for a host, and show them in its errors.
  checkArguments(
    path,
    !/^kafka:.*@/.test(config.broker?.url ?? '') ||
      'a kafka:// url cannot have a login; set connection.sasl in broker.options',
  )
  return { ...config, services }
}
