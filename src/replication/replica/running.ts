import { randomUUID } from 'node:crypto'
import { withInfoAsDebug } from '../../core/diagnostics/log.ts'
import { isPermanent } from '../../core/errors/errors.ts'
import { aborted, orAbort } from '../../core/time/abort.ts'
import { checkArguments, hasMethods } from '../../core/validation/arguments.ts'
import { defaultsOf, TIMER_MAX_MS } from '../../core/validation/option-schemas.ts'
import type { Broker } from '../../messaging/broker/broker.ts'
import { passLog } from '../../messaging/broker/broker-log.ts'
import { type Consumer, type ConsumerStats, createConsumer } from '../../messaging/inbox/consumer.ts'
import { ConsumerOptions } from '../../messaging/inbox/consumer-options.ts'
import { readBacklog } from '../../messaging/outbox/publish-statements.ts'
import { createRelay, type Relay } from '../../messaging/outbox/relay/relay.ts'
import { RelayOptions } from '../../messaging/outbox/relay/relay-options.ts'
import type { RelayStats } from '../../messaging/outbox/relay/stats.ts'
import { type Background, BackgroundPart, type Life } from '../../primitives/worker/background.ts'
import { every } from '../../primitives/worker/every.ts'
import { backgroundGroup } from '../../primitives/worker/group.ts'
import type { Health } from '../../primitives/worker/health.ts'
import { runTogether } from '../../primitives/worker/run-together.ts'
import type { ReplicaId } from '../crdt/index.ts'
import { exchange, type PullReport } from './exchange.ts'
import { announceEarlyRecords } from './late-arrivals/early-records.ts'
import {
  deleteFutureInstants,
  forgetCompleteMembers,
  readMembership,
  readPeers,
  storeSettings,
} from './members.ts'
import { encodeReplicaMessage, topicOf } from './message.ts'
import type { PeerLink } from './peer-link.ts'
import type { LocalReplica } from './replica.ts'
import type { ResolvedReplication } from './replication-options.ts'

export interface ReplicationStats {
  readonly relay: RelayStats | undefined
  readonly consumer: ConsumerStats | undefined
  readonly pulls: number
  readonly pullsFailed: number
}

/** Sends and receives changes, and exchanges records with peers. Opens its own broker, and closes it in `stop`. */
export class RunningReplica implements Background {
  /** Resolves when the store is ready, even if neither a peer nor the broker is reachable. */
  readonly ready: Promise<void>
  readonly #part: Background
  readonly #replica: LocalReplica
  readonly #given: ResolvedReplication
  /** The result of the latest call of the `broker` option. */
  #broker: Promise<Broker> | undefined
  /** Aborts calls of `pull()` when the replica stops. */
  readonly #ended = new AbortController()
  #isBrokerOpen = false
  #relay: Relay | undefined
  #consumer: Consumer | undefined
  #pulls = 0
  #pullsFailed = 0

  constructor(replica: LocalReplica, given: ResolvedReplication) {
    this.#replica = replica
    this.#given = given
    if (given.broker !== undefined) this.#broker = this.#openBroker()
    const { id, log } = replica.options
    const about = { name: 'replica', fields: { replica: id }, clock: replica.store.clock, log }
    this.#part = new BackgroundPart({ ...about, drainTimeoutMs: 10_000 }, (life) => this.#run(life))
    this.ready = this.#part.ready
    const end = (): void => this.#ended.abort(new DOMException('the replica was stopped', 'AbortError'))
    this.#part.done.then(end, end)
  }

  get done(): Promise<void> {
    return this.#part.done
  }

  start(): void {
    this.#part.start()
  }

  /** The replica is `waiting` until its relay and its consumer work too. */
  health(): Health {
    const own = this.#part.health()
    if (own.state !== 'working' || this.#broker === undefined) return own
    if (this.#relay === undefined) return { ...own, state: 'waiting' }
    const part =
      [this.#relay.health(), this.#consumer?.health()].find((one) => one?.state !== 'working') ?? own
    return part.state === 'starting' ? { ...part, state: 'waiting' } : part
  }

  pull(peer: ReplicaId): Promise<PullReport> {
    return this.#pull(peer, this.#ended.signal)
  }

  async #pull(peer: ReplicaId, signal: AbortSignal): Promise<PullReport> {
    const { peers, pullTimeoutMs } = this.#given
    const link = peers[peer] as PeerLink
    try {
      await this.#replica.checkStore(this.#replica.store)
      const report = await exchange({ ...this.#replica, peer, link, timeoutMs: pullTimeoutMs, signal })
      this.#pulls++
      return report
    } catch (error) {
      this.#pullsFailed++
      throw error
    }
  }

  stats(): ReplicationStats {
    return {
      relay: this.#relay?.stats(),
      consumer: this.#consumer?.stats(),
      pulls: this.#pulls,
      pullsFailed: this.#pullsFailed,
    }
  }

  stop(options?: { readonly drainTimeoutMs?: number }): Promise<void> {
    return this.#part.stop(options).finally(() => this.#closeBroker())
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop()
  }

  /** If the `broker` function synchronously returns something that is not a broker, the start fails. */
  #openBroker(): Promise<Broker> {
    const check = (broker: Broker): Broker => {
      checkArguments(
        'replica.replication',
        hasMethods('the result of broker()', broker, 'a broker', 'publish', 'subscribe', 'partitionsOf'),
      )
      passLog(broker, this.#replica.options.log)
      this.#isBrokerOpen = true
      return broker
    }
    const result = this.#given.broker?.() as Broker | PromiseLike<Broker>
    const opening =
      'then' in Object(result)
        ? Promise.resolve(result).then(check)
        : Promise.resolve(check(result as Broker))
    opening.catch(() => {}) // `#connect` reports the error
    return opening
  }

  /**
   * Closes the broker. If it is still connecting, this returns immediately, and closes it once it has
   * connected.
   */
  async #closeBroker(): Promise<void> {
    const closing = this.#broker?.then((broker) => broker.close())
    if (this.#isBrokerOpen) await closing
    else closing?.catch(() => {})
  }

  /** Returns undefined if the replica stops first. */
  async #connect(life: Life): Promise<Broker | undefined> {
    const activity = life.activity('connect to the broker')
    while (!life.stopping.aborted) {
      try {
        if (activity.failures > 0) this.#broker = this.#openBroker()
        const broker = await orAbort(this.#broker as Promise<Broker>, life.stopping)
        activity.succeeded()
        return broker
      } catch (error) {
        if (life.stopping.aborted) break
        if (isPermanent(error)) throw error
        await life.clock.sleep(activity.failed(error), life.stopping).catch(() => {})
      }
    }
    return undefined
  }

  async #useBroker(life: Life): Promise<void> {
    const broker = await this.#connect(life)
    if (broker === undefined) return
    const messages = this.#startMessages(broker)
    await runTogether(
      life,
      (inner) => runWithin(inner, messages),
      periodic('send a heartbeat', this.#given.heartbeatIntervalMs, (signal) => this.#pulse(broker, signal)),
    )
  }

  async #run(life: Life): Promise<void> {
    const { store, options } = this.#replica
    const { peers, pullIntervalMs, maxMessageAgeMs: maxAgeMs } = this.#given
    const usesBroker = this.#broker !== undefined
    await store.transaction(
      async (tx) => {
        await this.#replica.identify(tx)
        await storeSettings(tx, options, { usesBroker, maxAgeMs, maxSilenceMs: this.#maxSilenceMs })
        await forgetCompleteMembers(tx)
      },
      { signal: life.stopping, timeoutMs: START_TIMEOUT_MS },
    )
    const tasks = Object.keys(peers).map((peer) =>
      periodic(`exchange records with ${peer}`, pullIntervalMs, (signal) => this.#pull(peer, signal)),
    )
    tasks.push(
      periodic('discard future times', PRUNE_MS, () => deleteFutureInstants(store)),
      periodic('publish early records', EARLY_RECORDS_MS, (signal) =>
        announceEarlyRecords(this.#replica, signal),
      ),
      (inner) => this.#watchDelivery(inner),
      usesBroker
        ? (inner) => this.#useBroker(inner)
        : periodic('discard changes', PRUNE_MS, (signal) => this.#discardChanges(signal)),
    )
    life.started()
    await runTogether(life, ...tasks)
  }

  /**
   * Reports the replica's health as `waiting` if no exchange has delivered its writes for too long, for
   * example because no member calls it, or because a peer hangs or rejects the writes. Messages over the
   * broker are no substitute, because they do not include the records from before a member joined.
   */
  #watchDelivery(life: Life): Promise<void> {
    const { store, options } = this.#replica
    const limitMs = this.#maxSilenceMs
    const intervalMs = limitMs / SILENT_INTERVALS_MAX
    let delivered = ''
    let deliveredAtMs = life.clock.monotonic()
    return every(
      life,
      { name: 'deliver writes to another member', intervalMs, isDelayed: true },
      async () => {
        const current = (await readPeers(store)).flatMap(({ hasOursAtMs }) => hasOursAtMs ?? []).join()
        if (current !== delivered) [delivered, deliveredAtMs] = [current, life.clock.monotonic()]
        if (options.members.length === 1 || life.clock.monotonic() - deliveredAtMs < limitMs) return
        throw new Error(
          `no member has received all writes of this replica in an exchange for ${limitMs} ms; ` +
            'check the peers option of all members, and their logs',
        )
      },
    )
  }

  #startMessages(broker: Broker): Background {
    const { set, id } = this.#replica.options
    const { concurrencyPerWorker, ttlMs } = this.#given
    const { store } = this.#replica
    const log = withInfoAsDebug(this.#replica.options.log)
    const relay = this.#startRelay(broker)
    const consumer = createConsumer(store, {
      ...defaultsOf(ConsumerOptions),
      retentionMs: INBOX_WINDOW_MS,
      maxPayloadBytes: 268_435_456,
      maxBatchSize: 1,
      broker,
      topic: topicOf(set),
      group: `replica/${id}`,
      concurrencyPerWorker,
      ttlMs,
      log,
      handler: (tx, message) => this.#replica.receive(tx, message.payload, this.#maxAgeMs),
    })
    consumer.start()
    this.#relay = relay
    this.#consumer = consumer
    return backgroundGroup({ relay, consumer })
  }

  #startRelay(broker: Broker): Relay {
    const { store, outbox } = this.#replica
    const options = {
      ...defaultsOf(RelayOptions),
      broker,
      ttlMs: this.#given.ttlMs,
      log: withInfoAsDebug(this.#replica.options.log),
    }
    const relay = createRelay(store, outbox.name, options)
    relay.start()
    return relay
  }

  async #pulse(broker: Broker, signal: AbortSignal): Promise<void> {
    const { set, id } = this.#replica.options
    const payload = JSON.stringify(encodeReplicaMessage({ kind: 'pulse', from: id }))
    const publishedAtMs = this.#replica.store.clock.now()
    const message = { id: randomUUID(), topic: topicOf(set), key: null, headers: {}, payload, publishedAtMs }
    await broker.publish([message], { signal })
  }

  /**
   * Empties the outbox of a replica that has no broker. It can contain changes that were written before
   * replication first started, or while a broker was still configured.
   */
  async #discardChanges(signal: AbortSignal): Promise<void> {
    const { store, outbox } = this.#replica
    const isLeft = async () =>
      (await readBacklog(store, outbox.name)).backlog > 0 && !(await readMembership(store))?.usesBroker
    if (!(await isLeft())) return
    await using _relay = this.#startRelay(NO_BROKER)
    while (await isLeft()) await store.clock.sleep(200, signal)
  }

  get #maxSilenceMs(): number {
    return Math.max(this.#given.pullIntervalMs, DELIVERY_INTERVAL_MIN_MS) * SILENT_INTERVALS_MAX
  }

  /**
   * Without peers, messages have no age limit, because there may never be an exchange to fetch a skipped
   * record. See also `isTooOld`.
   */
  get #maxAgeMs(): number | undefined {
    return Object.keys(this.#given.peers).length > 0 ? this.#given.maxMessageAgeMs : undefined
  }
}

/** Accepts every message and keeps none. */
const NO_BROKER: Broker = {
  name: 'no broker',
  partitionsOf: async () => 1,
  publish: async (batch) => batch.map(() => ({ kind: 'stored' })),
  subscribe: () => Promise.reject(new TypeError('there is no broker')),
  async close() {},
  async [Symbol.asyncDispose]() {},
}

function periodic(name: string, intervalMs: number, work: (signal: AbortSignal) => Promise<unknown>) {
  return (life: Life): Promise<void> => every(life, { name, intervalMs }, work)
}

/**
 * Ties `part` to the replica's lifetime. On `life.stopping`, it finishes its current work and stops. On
 * `life.aborting`, it stops immediately. Rethrows the error if `part` fails.
 */
async function runWithin(life: Life, part: Background): Promise<void> {
  void aborted(life.aborting).then(() => part.stop({ drainTimeoutMs: 0 }))
  try {
    await Promise.race([part.done, aborted(life.stopping)])
  } finally {
    await part.stop(life.stopping.aborted ? { drainTimeoutMs: TIMER_MAX_MS } : {})
  }
}

/** Limits the first transaction, so that an unresponsive database causes an early error in the log. */
const START_TIMEOUT_MS = 5_000
/** A replica stops being `working` after this many `pullIntervalMs` intervals without a complete exchange. */
const SILENT_INTERVALS_MAX = 3
const DELIVERY_INTERVAL_MIN_MS = 1_000
/** How often times from the future, and changes that no broker will send, are discarded. */
const PRUNE_MS = 60_000
/** Processes with older code go on receiving records during a deploy, so one search at the start is not enough. */
const EARLY_RECORDS_MS = 10_000

/** The inbox's deduplication window. It can be short, because merging a message twice changes nothing. */
const INBOX_WINDOW_MS = 3_600_000
