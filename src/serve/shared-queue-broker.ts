import { createHash } from 'node:crypto'
import { databaseBroker } from '../api/database-broker.ts'
import type { AnyHoldfast } from '../api/internals.ts'
import { withoutLogins } from '../core/text/secrets.ts'
import type { Broker } from '../messaging/broker/broker.ts'
import type { BrokerConfig } from './config.ts'

/**
 * Returns a broker that uses the queue in the database `shared`. That queue accepts only the newest relay for
 * each `source` name, so if two databases published under one name, the relay of one would be rejected as
 * stale. The main database (`store` in the configuration) uses the configured `source`. For each additional
 * database, pass its connection string as `otherUrl`, whose hash is appended to the name.
 */
export function sharedQueueBroker(shared: AnyHoldfast, { options }: BrokerConfig, otherUrl?: string): Broker {
  if (otherUrl === undefined || typeof options.source !== 'string') return databaseBroker(shared, options)
  const hash = createHash('sha256').update(withoutLogins(otherUrl)).digest('hex').slice(0, 16)
  return databaseBroker(shared, { ...options, source: `${options.source.slice(0, 80)}-${hash}` })
}
