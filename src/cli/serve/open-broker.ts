import { unescape as decode } from 'node:querystring'
import { checkServerIdentity, type PeerCertificate } from 'node:tls'
import type { Broker } from '../../messaging/broker/broker.ts'
import { kafkaBroker } from '../../messaging/broker/kafka/index.ts'
import { natsBroker } from '../../messaging/broker/nats/index.ts'
import { rabbitmqBroker } from '../../messaging/broker/rabbitmq/index.ts'
import type { BrokerConfig } from '../../serve/config.ts'
import { usageError } from '../cli-error.ts'
import { loadDriver } from '../load-driver.ts'
import { readTlsFiles } from '../tls-files.ts'

// biome-ignore lint/suspicious/noExplicitAny: the drivers are loaded at run time, and the adapters check them
type Driver = any

/**
 * Loads the driver now, so that a missing package stops the command.
 * @throws CliError if the driver is missing
 */
export async function brokerFactory(
  { url, options }: BrokerConfig,
  closers: (() => unknown)[],
): Promise<() => Promise<Broker>> {
  const [scheme, rest = ''] = url.split('://')
  if (scheme === 'kafka') {
    const driver = await loadDriver<Driver>('@platformatic/kafka', 'Kafka')
    // Versions without this subpath export the requests from the module itself.
    const apis = await loadDriver<Driver>('@platformatic/kafka/apis', 'Kafka').catch(() => ({}))
    return async () => kafkaBroker({ ...driver, ...apis }, { ...options, bootstrapBrokers: rest.split(',') })
  }
  if (scheme === 'nats' || scheme === 'tls') {
    const { connect, headers } = await loadDriver<Driver>('@nats-io/transport-node', 'NATS')
    const { jetstream } = await loadDriver<Driver>('@nats-io/jetstream', 'NATS')
    const [, login, hosts = '', query] = /^(?:(.*)@)?([^?]*?)\/?(?:\?(.*))?$/.exec(rest) ?? []
    const servers = hosts.split(',')
    if (scheme === 'nats' && query !== undefined)
      throw usageError('broker.url needs tls:// to use certificates')
    const tls = scheme === 'tls' && {
      ...readTlsFiles(query, 'broker.url'),
      checkServerIdentity: isOneOf(servers),
    }
    const [user, pass] = login?.split(/:(.*)/).map((part) => decode(part)) ?? []
    const credentials = pass === undefined ? { token: user } : { user, pass }
    return async () => {
      const connection = await connect({
        servers,
        ...(tls && { tls }),
        ...credentials,
        maxReconnectAttempts: -1,
        pingInterval: 10_000, // by default, the driver needs up to six minutes to notice a silent server
      })
      closers.push(() => connection.close())
      return natsBroker({ jetstream: jetstream(connection), headers }, options)
    }
  }
  const { Connection } = await loadDriver<Driver>('rabbitmq-client', 'RabbitMQ')
  return async () => rabbitmqBroker(() => new Connection({ url, heartbeat: 10 }), options)
}

/**
 * Returns a check that a certificate is valid for one of the configured servers. NATS starts TLS on an open
 * socket, so Node's own check would not know a server's IP address.
 */
function isOneOf(servers: readonly string[]) {
  const hosts = servers.map((server) => server.replace(/:\d+$/, '').replaceAll(/[[\]]/g, ''))
  return (_: string, certificate: PeerCertificate): Error | undefined => {
    const errors = hosts.map((host) => checkServerIdentity(host, certificate))
    return errors.includes(undefined) ? undefined : errors[0]
  }
}
