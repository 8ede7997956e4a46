import * as v from 'valibot'
import type { Logger } from '../core/diagnostics/log.ts'
import {
  type EntriesOf,
  ownLog,
  resolveOptions,
  storedName,
  withEntries,
} from '../core/validation/option-schemas.ts'
import { createQueue, type DatabaseBroker, QueueOptions } from '../messaging/queue/store-queue.ts'
import { type AnyHoldfast, internalsOf } from './internals.ts'

export interface DatabaseBrokerOptions extends QueueOptions {
  /**
   * A name for the store whose outbox sends to this queue, such as `orders`. Each store needs a different
   * name. If it is set, the queue rejects messages from a relay once another relay has taken over its work.
   * Default: none.
   */
  readonly source?: string | undefined
  /** Receives warnings and errors. Default: the logger of the queue's `holdfast()`. */
  readonly log?: Logger | undefined
}

/** This is a function, because a constant would keep bundlers from dropping the queue's code when it is unused. */
const optionsSchema = () =>
  withEntries(QueueOptions, {
    source: v.optional(storedName(100)),
    log: ownLog,
  } satisfies EntriesOf<Omit<DatabaseBrokerOptions, keyof QueueOptions>>)

/**
 * Returns a broker that keeps events in the queue of another database. Services with separate databases can
 * share it. Run `other.migrate()` first. Closing the broker does not close `other`.
 *
 * You do not need this for the queue in the service's own database, which is the default.
 *
 * @throws CONFIG_INVALID
 * @example
 * ```ts
 * const shared = holdfast('postgres://app@queue/shared')
 * const hf = holdfast(url, { broker: () => databaseBroker(shared) })
 * ```
 */
export function databaseBroker(other: AnyHoldfast, options: DatabaseBrokerOptions = {}): DatabaseBroker {
  const { store, log } = internalsOf('databaseBroker', other)
  const resolved = resolveOptions('databaseBroker', optionsSchema(), options)
  const {
    setMover: _,
    search: __,
    ...queue
  } = createQueue(store, {
    ...resolved,
    use: 'broker',
    log: resolved.log ?? log,
  })
  return queue
}
