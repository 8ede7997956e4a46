/**
 * Decides which store runs a definition, and which store handles an event from a broker.
 *
 * Stores cannot share a consumer group, because each has its own leases and inbox. So each reads the whole topic as
 * the group `NAME.STORE`, and skips the events of the others. A header names the store that published an event.
 */

import { type DefinedConsumer, type DefinedWork, WORK, type WorkDefinition } from '../api/internals.ts'
import { asBackgroundWork } from '../core/diagnostics/channels.ts'
import { checkArguments } from '../core/validation/arguments.ts'
import type { Broker, Message } from '../messaging/broker/broker.ts'
import { eventIdOf, PRODUCER_ID_HEADER } from '../messaging/broker/record.ts'
import type { Member, StoreSet } from './store-set.ts'

const ORIGIN = 'holdfast-store'
const UUID = /^[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}$/

/**
 * Runs a schedule in every store, instead of only in the home store. For a consumer, every store handles every
 * event, which needs a broker.
 *
 * @throws CONFIG_INVALID for other definitions
 * @example
 * ```ts
 * const work = [inEveryStore(hf.cron('report', '0 3 * * *', (tx, tick) => report(tx, tick)))]
 * ```
 */
export function inEveryStore(definition: WorkDefinition): WorkDefinition {
  const work = definition?.[WORK]
  checkArguments(
    'inEveryStore',
    work?.schedule !== undefined || hasBroker(work) || `expected a schedule, or ${BROKER_CONSUMER}`,
  )
  return { [WORK]: { ...work, runsIn: 'every store' } }
}

/**
 * Lets a consumer handle each event in the store of the event's key, instead of the store that published it. This is
 * how an event reaches another store. The topic needs a broker.
 *
 * Every store reads the whole topic, as the group `CONSUMER.STORE`. An event's `id` becomes `STORE/ID` in
 * other stores, unless it is a UUID.
 *
 * @throws CONFIG_INVALID for other definitions
 * @example
 * ```ts
 * const work = [inStoreOfKey(orders.consumer('tickets', { paid: (tx, order) => issue(tx, order) }))]
 * ```
 */
export function inStoreOfKey(consumer: WorkDefinition): WorkDefinition {
  checkArguments('inStoreOfKey', hasBroker(consumer?.[WORK]) || `expected ${BROKER_CONSUMER}`)
  return { [WORK]: { ...consumer[WORK], runsIn: 'store of key' } }
}

const BROKER_CONSUMER = 'a consumer of a topic that has a broker'

function hasBroker(work: DefinedWork | undefined): boolean {
  return work?.consumer !== undefined && (work.consumer.transport ?? work.owner).openBroker !== undefined
}

/** Returns the definitions that the worker of one store should run. */
export function workOf(set: StoreSet, member: Member): WorkDefinition[] {
  const { internals, shard } = member
  const definitions = new Set(
    shard.work.flatMap((one) => (one?.[WORK]?.schedule ? [] : one?.[WORK]?.definition)),
  )
  internals.wrapBroker = (broker) => brokerFor(set, member, broker)
  return shard.work.flatMap((definition) => {
    const work = definition?.[WORK]
    if (work === undefined || work.runsIn === 'every store') return definition
    const { owner, consumer, definition: resolved, schedule, runsIn } = work
    if (consumer && hasBroker(work))
      return { [WORK]: { ...work, consumer: forOwnEvents(set, member, consumer, runsIn) } }
    if (internals.home === internals || (schedule === undefined && runsIn !== 'home')) return definition
    // The schedule itself runs only in the home store. Keep its job or saga here, because the application can
    // also start that directly, in any store.
    if (resolved === undefined || definitions.has(resolved)) return []
    definitions.add(resolved)
    return { [WORK]: { owner, definition: resolved } }
  })
}

/**
 * Wraps a consumer so that it skips the events of other stores. The check runs inside the handler's attempt,
 * so that an event whose key has no store is retried and reported like any failure.
 */
function forOwnEvents(
  set: StoreSet,
  member: Member,
  consumer: DefinedConsumer,
  runsIn: DefinedWork['runsIn'],
): DefinedConsumer {
  async function isOwn({ headers, key }: Pick<Message, 'headers' | 'key'>): Promise<boolean> {
    const origin = headers[ORIGIN]
    const [system, name] = origin?.split('/') ?? []
    if (runsIn === undefined && origin === undefined) return true // it came through this store's own queue
    if (runsIn === undefined && system === (await set.verify(member))) return name === member.name
    if (key === null) return member.internals.home === member.internals
    // Compare by name, because a store that has moved gets a new `Member` object, while this one may still be
    // finishing its work.
    const isHere = (await set.peek(key)).name === member.name
    if (!isHere && origin === undefined)
      throw new Error('the event is for another store, but did not travel through the broker')
    // Record the key's store in the background, because on SQLite that write must wait for the handler's
    // transaction.
    if (isHere) asBackgroundWork(() => set.ownerOf(key)).catch(() => {})
    return isHere
  }
  const { handler, batchHandler } = consumer
  return {
    ...consumer,
    // Forward `group` to the original consumer, because the worker sets it on this copy, but the topic reads
    // it from the original.
    get group() {
      return consumer.group
    },
    set group(group) {
      consumer.group = group
    },
    handler:
      handler &&
      (async (tx, message, context) => ((await isOwn(message)) ? handler(tx, message, context) : undefined)),
    batchHandler:
      batchHandler &&
      (async (tx, messages, context) => {
        const own = await Promise.all(messages.map(isOwn))
        if (own.includes(true))
          await batchHandler(
            tx,
            messages.filter((_, i) => own[i]),
            context,
          )
      }),
  }
}

async function brokerFor(set: StoreSet, member: Member, broker: Broker): Promise<Broker> {
  const system = `${await set.verify(member)}/`
  const own = system + member.name
  // Prefix event ids with the store's name. Brokers and inboxes drop a repeated id, but each store may have
  // its own `order-1`.
  const prefix = `${member.name}/`
  const renamed = <T extends { group: string }>(options: T): T => ({
    ...options,
    group: `${options.group}.${member.name}`,
  })
  const from = (origin: string, message: Message) => ({
    ...message,
    headers: { ...message.headers, [ORIGIN]: origin },
  })
  return {
    name: broker.name,
    msSinceThrottled: broker.msSinceThrottled,
    ...(broker.identify && { identify: broker.identify.bind(broker) }),
    ...(broker.timeoutMs !== undefined && { timeoutMs: broker.timeoutMs }),
    ...(broker.defaultPrefetch !== undefined && { defaultPrefetch: broker.defaultPrefetch }),
    ...(broker.partitionOfKey && { partitionOfKey: broker.partitionOfKey.bind(broker) }),
    partitionsOf: (options) => broker.partitionsOf(renamed(options)),
    // Create the consumer groups of all stores, so that the broker keeps the events for stores that start
    // later.
    async prepareGroup(options) {
      for (const name of set.members.keys())
        await broker.prepareGroup?.({ ...options, group: `${options.group}.${name}` })
    },
    // Each store counts its own epochs, so the relays of two stores must not share a fence.
    publish: (batch, { signal, publisher }) =>
      broker.publish(
        batch.map((message) =>
          from(own, UUID.test(message.id) ? message : { ...message, id: prefix + message.id }),
        ),
        {
          signal,
          ...(publisher && { publisher: { ...publisher, scope: `${publisher.scope}/${member.name}` } }),
        },
      ),
    subscribe(options, deliver) {
      // Check all consumers of the topic. The group does not identify one of them, because a renamed consumer
      // subscribes under its original name.
      const wantsOnlyOwn = member.shard.work.every(
        ({ [WORK]: { consumer, runsIn } }) => consumer?.topic !== options.topic || runsIn === undefined,
      )
      return broker.subscribe(renamed(options), (delivery) => {
        const origin = delivery.message.headers[ORIGIN] ?? 'another program'
        // Acknowledge another store's event right away, instead of opening a transaction only to skip it.
        if (wantsOnlyOwn && origin !== own && origin.startsWith(system)) return delivery.ack()
        const { message, redelivered, isReread = false, mayBeDeleted = false } = delivery
        deliver({
          message: from(origin, origin === own ? withoutIdPrefix(message, prefix) : message),
          redelivered,
          isReread,
          mayBeDeleted,
          ack: () => delivery.ack(),
          release: () => delivery.release(),
        })
      })
    },
    close: () => broker.close(),
    [Symbol.asyncDispose]: () => broker.close(),
  }
}

function withoutIdPrefix(message: Message, prefix: string): Message {
  if (!message.id.startsWith(prefix)) return message
  const id = message.id.slice(prefix.length)
  if (message.headers[PRODUCER_ID_HEADER] === undefined) return { ...message, id }
  const producerId = JSON.stringify(eventIdOf(message).slice(prefix.length))
  return { ...message, id, headers: { ...message.headers, [PRODUCER_ID_HEADER]: producerId } }
}
