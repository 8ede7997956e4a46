/**
 * The engines of messaging with their default options, for tests whose subject is one engine. Tests of a
 * guarantee use `holdfast()`.
 */
import * as v from 'valibot'
import { type Logger, toLog } from '../../src/core/diagnostics/log.ts'
import type { Broker } from '../../src/messaging/broker/broker.ts'
import { type Consumer, createConsumer } from '../../src/messaging/inbox/consumer.ts'
import {
  CONSUMER_TTL_MS,
  type ConsumerDefinition,
  ConsumerOptions,
} from '../../src/messaging/inbox/consumer-options.ts'
import { DEFAULT_OUTBOX, Outbox } from '../../src/messaging/outbox/outbox.ts'
import { createRelay, type Relay } from '../../src/messaging/outbox/relay/relay.ts'
import { RELAY_TTL_MS, RelayOptions } from '../../src/messaging/outbox/relay/relay-options.ts'
import { createQueue, type DatabaseBroker, QueueOptions } from '../../src/messaging/queue/store-queue.ts'
import { sql } from '../../src/store/sql/sql.ts'
import type { Store } from '../../src/store/store.ts'

interface PartOptions {
  readonly broker: Broker
  readonly owner?: string | undefined
  readonly ttlMs?: number | undefined
  readonly log?: Logger | undefined
  /** If false, the test starts the part. */
  readonly autostart?: boolean | undefined
}

export interface TestRelayOptions extends RelayOptions, PartOptions {}

export class TestOutbox extends Outbox {
  /** Starts a relay for this outbox. */
  relay({ broker, owner, ttlMs = RELAY_TTL_MS, log, autostart = true, ...tuning }: TestRelayOptions): Relay {
    const options = { ...v.parse(RelayOptions, tuning), broker, owner, ttlMs, log: toLog(log) }
    const relay = createRelay(this.store, this.name, options)
    if (autostart) relay.start()
    return relay
  }

  /** Counts the rows of this outbox. `backlog` includes the parked messages, but not the delayed ones. */
  async stats(): Promise<Record<'backlog' | 'parked' | 'later' | 'deadLetters', number>> {
    const { store, name } = this
    const count = (table: string) => sql`(select count(*) from ${store.table(table)} where name = ${name})`
    const [row = {}] = await store.read(
      sql`select ${count('outbox')} as ready, ${count('outbox_parked')} as parked, ${count('outbox_later')} as later,
        (select count(*) from ${store.table('dead_letter')} where source = ${`outbox/${name}`}) as dead`,
    )
    const parked = Number(row.parked)
    return {
      backlog: Number(row.ready) + parked,
      parked,
      later: Number(row.later),
      deadLetters: Number(row.dead),
    }
  }
}

export function createOutbox(
  store: Store,
  options: { readonly name?: string; readonly maxPayloadBytes?: number; readonly log?: Logger } = {},
): TestOutbox {
  return new TestOutbox(store, options.name ?? DEFAULT_OUTBOX, toLog(options.log), options.maxPayloadBytes)
}

export interface TestConsumerOptions
  extends ConsumerOptions,
    PartOptions,
    Pick<ConsumerDefinition, 'topic' | 'group' | 'handler' | 'batchHandler' | 'isRaw'> {
  readonly maxBatchSize?: number | undefined
  readonly maxPayloadBytes?: number | undefined
}

export function startConsumer(store: Store, given: TestConsumerOptions): Consumer {
  const consumer = createConsumer(store, {
    ...given,
    ...v.parse(ConsumerOptions, given),
    maxBatchSize: given.batchHandler === undefined ? 1 : (given.maxBatchSize ?? 100),
    maxPayloadBytes: given.maxPayloadBytes ?? 1_048_576,
    ttlMs: given.ttlMs ?? CONSUMER_TTL_MS,
    log: toLog(given.log),
  })
  if (given.autostart ?? true) consumer.start()
  return consumer
}

/** Does the same as `databaseBroker`, on a store. */
export function storeQueue(
  store: Store,
  { source, log, ...tuning }: QueueOptions & { readonly source?: string; readonly log?: Logger } = {},
): DatabaseBroker {
  return createQueue(store, { ...v.parse(QueueOptions, tuning), use: 'broker', source, log: toLog(log) })
}
