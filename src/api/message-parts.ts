/**
 * Runs a worker's relays and consumers. A topic uses the broker that it names, or else the transport that the
 * route selects (messaging/queue/route.ts).
 */

import type { Log } from '../core/diagnostics/log.ts'
import { isPermanent } from '../core/errors/errors.ts'
import { orAbort } from '../core/time/abort.ts'
import { Wakeup } from '../core/time/wakeup.ts'
import type { Broker } from '../messaging/broker/broker.ts'
import { consumerScope, escapePart } from '../messaging/consumer-id.ts'
import { type Consumer, createConsumer } from '../messaging/inbox/consumer.ts'
import { recordTransport } from '../messaging/inbox/consumer-life-cycle.ts'
import { repartition } from '../messaging/inbox/parked-rows.ts'
import { wakeRelays } from '../messaging/local-relays.ts'
import { createRelay } from '../messaging/outbox/relay/relay.ts'
import type { ResolvedRelayOptions } from '../messaging/outbox/relay/relay-options.ts'
import { historyOnBroker } from '../messaging/queue/history.ts'
import { createMover } from '../messaging/queue/mover.ts'
import {
  findUnreadTopics,
  hasRelay,
  hasUsedQueue,
  moveRoute,
  otherRoute,
  prepareGroups,
  readRoute,
  routeTo,
  unreadInQueue,
} from '../messaging/queue/route.ts'
import type { WorkerQueue } from '../messaging/queue/store-queue.ts'
import type { Background, Life } from '../primitives/worker/background.ts'
import { hasOldSnapshot } from '../primitives/worker/due-floor.ts'
import { runTogether } from '../primitives/worker/run-together.ts'
import { readOnPrimary } from '../store/on-primary.ts'
import { brokerOf } from './brokers.ts'
import type { DefinedConsumer, Internals, Transport } from './internals.ts'

/**
 * How often a worker reads the route: `MOVING_MS` while messages are switching from the database queue to a
 * broker, and less often otherwise.
 */
const MOVING_MS = 200
const STEADY_MS = 5_000

interface MessagePartsOptions {
  readonly owner: Internals
  readonly log: Log
  readonly queue: WorkerQueue
  readonly consumers: readonly DefinedConsumer[]
  readonly relay: Omit<ResolvedRelayOptions, 'broker' | 'log'>
  /**
   * The duration of the mover's lease. No message has to wait for this lease to expire, so it need not be
   * short. By default, it is renewed together with the leases of consumers and work items.
   */
  readonly moverTtlMs: number
  /** The worker's own options, which each consumer receives. */
  readonly shared: {
    readonly owner: string | undefined
    readonly ttlMs: number
    readonly deadLetterPollIntervalMs?: number
    readonly mayHaveRequests?: () => boolean
  }
  /** True if a drain does not need this part yet. Call `startAwakened` when that changes. */
  isDormant(part: 'relay' | DefinedConsumer): boolean
  /**
   * Starts a background component, such as a relay or a consumer, and adds it to the worker under this name.
   * Without `part`, removes the entry of that name.
   */
  setPart(name: string, part?: Background): void
}

export class MessageParts {
  readonly #options: MessagePartsOptions
  readonly #running = new Map<string, { readonly via: Broker; readonly part: Background | Consumer }>()
  readonly #awakened = new Wakeup()
  #isStarting = false

  constructor(options: MessagePartsOptions) {
    this.#options = options
  }

  get consumers(): Consumer[] {
    return [...this.#running].flatMap(([name, { part }]) =>
      name.startsWith('relay') ? [] : [part as Consumer],
    )
  }

  get consumersWithScopes(): { readonly scope: string; readonly part: Consumer }[] {
    return this.#options.consumers.flatMap((consumer) => {
      const running = this.#running.get(partNameOf(consumer))
      return running === undefined ? [] : { scope: consumerScope(consumer), part: running.part as Consumer }
    })
  }

  /** True from `startAwakened` until the parts have been added to the worker. */
  get isStarting(): boolean {
    return this.#isStarting
  }

  /** Starts the parts that are no longer dormant. */
  startAwakened(): void {
    this.#isStarting = true
    this.#awakened.notify()
  }

  /** Makes the relays and the queue look for events now. */
  wake(): void {
    const { store, outbox, brokers } = this.#options.owner
    for (const name of [outbox.name, ...brokers.keys()]) wakeRelays(store, name)
    this.#options.queue.search()
  }

  /**
   * Runs until the worker stops. The worker itself stops the relays and consumers that this method has
   * started.
   */
  run(life: Life): Promise<void> {
    const { brokers } = this.#options.owner
    const starting = new Set<string | undefined>([undefined, ...brokers.keys()])
    const startedAs = (inner: Life, name?: string): Life => ({
      ...inner,
      started() {
        starting.delete(name)
        if (starting.size === 0) life.started()
      },
    })
    return runTogether(
      life,
      (inner) =>
        repeat(inner, 'follow the route of messages', () => this.#follow(startedAs(inner)), this.#awakened),
      ...[...brokers].map(
        ([name, transport]) =>
          (inner: Life) =>
            repeat(inner, `open the broker ${name}`, () => this.#open(startedAs(inner, name), transport)),
      ),
    )
  }

  /** Starts the relay and the consumers of a named broker. */
  async #open(life: Life, transport: Transport): Promise<undefined> {
    const { owner, log, relay } = this.#options
    const { outbox } = transport
    const consumers = this.#options.consumers.filter((consumer) => consumer.transport === transport)
    const broker = (await orAbort(brokerOf(owner, transport), life.stopping)) as Broker
    await orAbort(prepareGroups(broker, consumers), life.stopping)
    await this.#use(life, `relay:${outbox.name}`, broker, () =>
      createRelay(owner.store, outbox.name, { ...relay, broker, log }),
    )
    for (const consumer of consumers) await this.#consume(life, consumer, broker)
    life.started()
  }

  /**
   * Reads the route, and connects the relay and the consumers to the transport that it selects. Returns the
   * time until the route must be read again.
   */
  async #follow(life: Life): Promise<number> {
    const { owner, log, queue, relay, moverTtlMs, isDormant } = this.#options
    const consumers = this.#options.consumers.filter((one) => one.transport === undefined && !isDormant(one))
    if (isDormant('relay') && consumers.length === 0) {
      life.started()
      return STEADY_MS
    }
    const { store, outbox } = owner
    // While an old snapshot is open, reading the route would scan all dead versions of the queue's head row. A running
    // mover notices a changed route by itself, so the read can be skipped.
    let route =
      this.#running.get('relay')?.via === queue && hasOldSnapshot(store) ? null : await readRoute(store)
    const broker = await orAbort(brokerOf(owner, owner), life.stopping)
    const ownRoute = broker === undefined ? null : await this.#routeTo(life, broker, route)
    if (route === null && broker !== undefined && !(await hasRelay(store, outbox.name))) {
      await orAbort(moveRoute(store, broker, consumers), life.stopping)
      route = await readRoute(store)
      log.info('messages now travel through the broker', { broker: route })
      const unread = await findUnreadTopics(store, consumers)
      if (unread.length > 0)
        log.warn(
          'earlier events that no consumer has read stay in this database, and are not sent to the broker; ' +
            'if another service needs them, let it read them through databaseBroker before it uses the broker',
          { topics: unread.join(', ') },
        )
    }
    // The queue or broker that the route selects. Undefined if this worker is not configured for that broker.
    const target = route === ownRoute ? (broker ?? queue) : undefined
    await this.#use(life, 'relay', isDormant('relay') ? undefined : target, (via) =>
      via === queue
        ? createMover(store, queue, { ...relay, ttlMs: moverTtlMs, outbox: outbox.name, log })
        : createRelay(store, outbox.name, { ...relay, broker: via, log }),
    )
    let isSettled = target !== undefined
    for (const consumer of consumers) {
      const via = await this.#sourceOf(consumer, route, target, this.#running.get(partNameOf(consumer))?.via)
      isSettled &&= via === target
      await this.#consume(life, consumer, via)
    }
    life.started()
    this.#isStarting = false
    if (route !== null && target === undefined) throw otherRoute(route)
    return isSettled ? STEADY_MS : MOVING_MS
  }

  /** Returns the route that leads to this worker's broker. `stored` is the store's current route. */
  async #routeTo(life: Life, broker: Broker, stored: string | null): Promise<string> {
    try {
      return await orAbort(routeTo(broker), life.stopping)
    } catch (error) {
      // Once the relay is running, it reports an outage of its broker itself.
      if (stored !== null && this.#running.get('relay')?.via === broker) return stored
      // A service that only publishes can start during an outage of the broker, because its events wait in
      // the outbox.
      if (this.#options.consumers.every(({ transport }) => transport !== undefined)) life.started()
      throw error
    }
  }

  #consume(life: Life, consumer: DefinedConsumer, via: Broker | undefined): Promise<void> {
    const { owner, log, queue, shared } = this.#options
    const { store } = owner
    return this.#use(life, partNameOf(consumer), via, async (broker) => {
      const hasMoved = broker === queue || (await hasUsedQueue(store, consumer))
      // A group that has used this database's queue was checked there.
      if (consumer.needsHistory && (broker === queue || !hasMoved)) {
        if (broker.name !== queue.name) throw historyOnBroker(consumer)
        await orAbort(prepareGroups(broker, [consumer]), life.stopping)
      }
      await orAbort(repartition(store, consumer, { broker, hasMoved }), life.stopping)
      await orAbort(recordTransport(store, consumer, broker !== queue), life.stopping)
      // When a group switches from the database queue to the broker, it must not skip the events that reached
      // the broker while it was finishing the queue.
      const from = hasMoved && broker !== queue ? 'earliest' : consumer.from
      return createConsumer(store, {
        ...consumer,
        ...shared,
        from,
        broker,
        // Even the store's own queue may be shared, because other stores can use it through `databaseBroker`.
        isBrokerShared: true,
        log,
      })
    })
  }

  /** Returns the transport from which the consumer must read now. */
  async #sourceOf(
    consumer: DefinedConsumer,
    route: string | null,
    target: Broker | undefined,
    current: Broker | undefined,
  ): Promise<Broker | undefined> {
    const { owner, queue } = this.#options
    const isOnRoute = route === null ? current === queue : current !== undefined && current === target
    if (isOnRoute) return current
    const hasUnread =
      route === null || (await readOnPrimary(owner.store, unreadInQueue(owner.store, consumer))).length > 0
    return hasUnread ? queue : target
  }

  async #use(
    life: Life,
    name: string,
    via: Broker | undefined,
    create: (via: Broker) => Background | Promise<Background>,
  ) {
    const before = this.#running.get(name)
    if (before?.via === via || life.stopping.aborted) return
    await before?.part.stop()
    this.#running.delete(name)
    if (via === undefined || life.stopping.aborted) return this.#options.setPart(name)
    const part = await create(via)
    this.#running.set(name, { via, part })
    this.#options.setPart(name, part)
  }
}

function partNameOf({ topic, name }: DefinedConsumer): string {
  return `consumer:${escapePart(topic)}/${escapePart(name)}`
}

/**
 * Calls `work` in a loop, with back-off after a failure. `work` returns the delay until its next call, or
 * undefined to leave the loop. `wakeup` ends that delay early.
 */
async function repeat(
  life: Life,
  name: string,
  work: () => Promise<number | undefined>,
  wakeup = new Wakeup(),
): Promise<void> {
  const activity = life.activity(name)
  while (!life.stopping.aborted) {
    let waitMs: number | undefined
    try {
      waitMs = await work()
      activity.succeeded()
    } catch (error) {
      if (life.stopping.aborted) return
      if (isPermanent(error)) throw error
      waitMs = activity.failed(error)
    }
    if (waitMs === undefined) return
    await wakeup.wait(waitMs, life.stopping)
  }
}
