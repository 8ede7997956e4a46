/** One process of the soak test. Its arguments are a role and `Places` as JSON. It runs until killed. */

import { randomInt, randomUUID } from 'node:crypto'
import { appendFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { jetstream } from '@nats-io/jetstream'
import { connect, headers } from '@nats-io/transport-node'
import { holdfast } from 'holdfast'
import { natsBroker } from 'holdfast/nats'
import * as v from 'valibot'
import { createOutbox, startConsumer, storeQueue } from '#support/message-engines'
import { openStoreAt } from '#support/store-at'
import type { Broker, PublishResult } from '../../src/messaging/broker/broker.ts'
import { sql } from '../../src/store/sql/sql.ts'
import type { OwnTransaction } from '../../src/store/store.ts'
import { BROKERS, type BrokerName, GROUPS, type Group, type JournalLine, type Places } from './routes.ts'

const TOPIC = 'soak'
const KEYS = 12
const REFUSED_KEYS = ['key-0', 'key-1']
const FAILING_KEYS = ['key-1', 'key-2']
const PAUSE_MAX_MS = 400
/** Allows so many attempts that no message becomes a dead letter. */
const RETRY = { initialDelayMs: 200, maxDelayMs: 1_000, maxAttempts: 1_000 }
const POLL = { minPollIntervalMs: 150, maxPollIntervalMs: 500 }
/** The lease duration. Leases stay valid during a fast failover, but expire during a slow failover. */
const TTL_MS = 10_000
const HEAP_REPORT_MS = 5_000

const places = JSON.parse(process.argv[3] as string) as Places
const stores = { cluster: openStoreAt(places.cluster).store, file: openStoreAt(places.file).store }
const outboxes = BROKERS.map((name) => ({ name, outbox: createOutbox(stores.cluster, { name }) }))
const defaultOutbox = createOutbox(stores.cluster)
const roles = { publisher, relay, consumer }
reportHeap()
await roles[process.argv[2] as keyof typeof roles]()

/** Regularly prints the bytes that survive a full garbage collection. */
function reportHeap(): void {
  setFlagsFromString('--expose-gc')
  const collect: () => void = runInNewContext('gc')
  setInterval(() => {
    collect()
    console.log(JSON.stringify(process.memoryUsage().heapUsed))
  }, HEAP_REPORT_MS).unref()
}

async function publisher(): Promise<void> {
  const record = (line: JournalLine): void => appendFileSync(places.journal, `${JSON.stringify(line)}\n`)
  for (;;) {
    const [id, key] = [randomUUID(), `key-${randomInt(KEYS)}`]
    record({ type: 'invoke', id, key })
    try {
      await stores.cluster.transaction(async (tx) => {
        await tx.execute(sql`insert into sent (id) values (${id})`)
        for (const { outbox } of outboxes) await outbox.publish(tx, { topic: TOPIC, key, payload: id })
        await defaultOutbox.publish(tx, { topic: 'events', key, payload: { type: 'sent', data: id } })
      })
      record({ type: 'ok', id, key })
    } catch (error) {
      console.error(String(error)) // the table `sent` shows whether the transaction was committed
    }
    await sleep(randomInt(PAUSE_MAX_MS))
  }
}

async function relay(): Promise<void> {
  const brokers = await openBrokers()
  const relays = outboxes.map(({ name, outbox }) =>
    outbox.relay({ broker: unreliable(brokers[name]), retry: RETRY, ttlMs: TTL_MS, ...POLL }),
  )
  await Promise.all(relays.map(({ done }) => done))
}

async function consumer(): Promise<void> {
  const brokers = await openBrokers()
  const hf = holdfast(places.cluster, { schema: 'public' })
  const events = hf.topic('events', { events: { sent: v.string() }, key: (id) => id })
  const run = ({ name, broker, store }: Group): Promise<void> => {
    if (broker === undefined) {
      const own = events.consumer(
        name,
        { sent: (tx, id, { key }) => handle(tx, name, key, id) },
        { retry: RETRY },
      )
      return hf.worker([own], { ttlMs: TTL_MS, queue: POLL }).start()
    }
    return startConsumer(stores[store], {
      broker: brokers[broker],
      topic: TOPIC,
      group: name,
      retry: RETRY,
      ttlMs: TTL_MS,
      handler: (tx, { key, payload }) => handle(tx, name, key, String(payload)),
    }).done
  }
  await Promise.all(GROUPS.map(run))
}

async function handle(tx: OwnTransaction, group: string, key: string | null, id: string): Promise<void> {
  await tx.execute(sql`insert into handled (group_name, id) values (${group}, ${id})`)
  if (!failingNow(FAILING_KEYS).includes(key)) return
  console.log('"failed"')
  throw new Error('the handler fails on purpose')
}

async function openBrokers(): Promise<Record<BrokerName, Broker>> {
  const connection = await connect({
    servers: places.nats,
    maxReconnectAttempts: -1,
    waitOnFirstConnect: true,
  })
  const overNats = natsBroker({ jetstream: jetstream(connection), headers }, { createTopics: true })
  return {
    cluster: storeQueue(stores.cluster, POLL),
    file: storeQueue(stores.file, { source: 'cluster', ...POLL }),
    nats: overNats,
  }
}

/**
 * Makes a broker refuse some keys periodically. Also delays some replies, so that a failover can happen after
 * a message is published but before its outbox row is deleted.
 */
function unreliable(broker: Broker): Broker {
  const publish = broker.publish.bind(broker)
  broker.publish = async (batch, options) => {
    const refused = failingNow(REFUSED_KEYS)
    const accepted = batch.filter(({ key }) => !refused.includes(key))
    const results = accepted.length === 0 ? [] : [...(await publish(accepted, options))]
    if (randomInt(10) === 0) await sleep(randomInt(6_000))
    if (accepted.length < batch.length) console.log('"refused"')
    return batch.map(({ key }) =>
      refused.includes(key)
        ? { kind: 'rejected', error: new Error('the broker refuses on purpose') }
        : (results.shift() as PublishResult),
    )
  }
  return broker
}

/** Returns `keys` during three out of every eleven seconds, and an empty list otherwise. */
function failingNow(keys: readonly string[]): readonly (string | null)[] {
  return Date.now() % 11_000 < 3_000 ? keys : []
}
