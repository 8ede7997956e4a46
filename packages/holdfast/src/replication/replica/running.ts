import { randomUUID } from 'node:crypto'
import { withInfoAsDebug } from '../../core/diagnostics/log.ts'
import { aborted } from '../../core/time/abort.ts'
import { checkArguments, hasMethods } from '../../core/validation/arguments.ts'
import { defaultsOf, TIMER_MAX_MS } from '../../core/validation/option-schemas.ts'
import type { Broker } from '../../messaging/broker/broker.ts'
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

export interface RunningStats {
  readonly relay: RelayStats | undefined
  readonly consumer: ConsumerStats | undefined
  readonly pulls: number
  readonly pullsFailed: number
}

/** Sends and receives changes, and exchanges records with peers. Opens its own broker, and closes it in `stop`. */
export class RunningReplica implements Background {
  /** Resolves when the relay and the consumer are ready, even if no peer is reachable. */
  readonly ready: Promise<void>
  readonly #part: Background
  readonly #replica: LocalReplica
  readonly #given: ResolvedReplication
  readonly #broker: Broker | undefined
  /** Aborts calls of `pull()` when the replica stops. */
  readonly #ended = new AbortController()
  #relay: Relay | undefined
  #consumer: Consumer | undefined
  #pulls = 0
  #pullsFailed = 0

  constructor(replica: LocalReplica, given: ResolvedReplication) {
    this.#replica = replica
    this.#given = given
    this.#broker = given.broker?.()
    if (given.broker !== undefined)
      checkArguments(
        'replica.replication',
        hasMethods(
          'the result of broker()',
          this.#broker,
          'a broker',
          'publish',
          'subscribe',
          'partitionsOf',
        ),
      )
    const { id, log } = replica.options
    const about = { name: 'replica', fields: { replica: id }, clock: replica.store.clock, log }
    this.#part = new BackgroundPart({ ...about, drainTimeoutMs: 10_000 }, (life) => this.#run(life))
    this.ready = this.#part.ready.then(async () => {
      await Promise.all([this.#relay?.ready, this.#consumer?.ready])
    })
    this.ready.catch(() => {}) // the error has already been logged
    const end = (): void => this.#ended.abort(new DOMException('the replica was stopped', 'AbortError'))
    this.#part.done.then(end, end)
  }

  get done(): Promise<void> {
    return this.#part.done
  }

  start(): void {
    this.#part.start()
  }

  /** Returns the health of the replica, or of its relay or consumer if one of them is not working. */
  health(): Health {
    const own = this.#part.health()
    const [relay, consumer] = [this.#relay?.health(), this.#consumer?.health()]
    if (own.state !== 'working') return own
    return [relay, consumer].find((health) => health !== undefined && health.state !== 'working') ?? own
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

  stats(): RunningStats {
    return {
      relay: this.#relay?.stats(),
      consumer: this.#consumer?.stats(),
      pulls: this.#pulls,
      pullsFailed: this.#pullsFailed,
    }
  }

  stop(options?: { readonly drainTimeoutMs?: number }): Promise<void> {
    return this.#part.stop(options).finally(() => this.#broker?.close())
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop()
  }

  async #run(life: Life): Promise<void> {
    const { store, options } = this.#replica
    await store.transaction(
      async (tx) => {
        await this.#replica.identify(tx)
        await storeSettings(tx, options, this.#broker !== undefined, this.#given.maxMessageAgeMs)
        await forgetCompleteMembers(tx)
      },
      { signal: life.stopping, timeoutMs: START_TIMEOUT_MS },
    )
    const broker = this.#broker
    const { peers, pullIntervalMs, heartbeatIntervalMs } = this.#given
    const tasks = Object.keys(peers).map((peer) =>
      periodic(`exchange records with ${peer}`, pullIntervalMs, (signal) => this.#pull(peer, signal)),
    )
    tasks.push(periodic('discard future times', PRUNE_MS, () => deleteFutureInstants(store)))
    if (broker !== undefined) {
      const messages = this.#startMessages(broker)
      tasks.push(
        (inner) => runWithin(inner, messages),
        periodic('send a heartbeat', heartbeatIntervalMs, (signal) => this.#pulse(broker, signal)),
      )
    } else {
      tasks.push(
        periodic('discard changes', PRUNE_MS, (signal) => this.#discardChanges(signal)),
        (inner) => this.#watchDelivery(inner),
      )
    }
    life.started()
    await runTogether(life, ...tasks)
  }

  /** Keeps the replica `waiting` while no other member gets its writes: nobody calls, or a peer hangs or refuses them. */
  #watchDelivery(life: Life): Promise<void> {
    const { store, options } = this.#replica
    const intervalMs = Math.max(this.#given.pullIntervalMs, DELIVERY_INTERVAL_MIN_MS)
    const limitMs = intervalMs * SILENT_INTERVALS_MAX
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
          `no member has received all writes of this replica for ${limitMs} ms; check the option peers of all members, and their logs`,
        )
      },
    )
  }

  #startMessages(broker: Broker): Background {
    const { set, id } = this.#replica.options
    const { concurrency, ttlMs } = this.#given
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
      concurrency,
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

  /** Empties the outbox of changes from before the first start, or from a time with a broker. */
  async #discardChanges(signal: AbortSignal): Promise<void> {
    const { store, outbox } = this.#replica
    const isLeft = async () =>
      (await readBacklog(store, outbox.name)).backlog > 0 && !(await readMembership(store))?.usesBroker
    if (!(await isLeft())) return
    await using _relay = this.#startRelay(NO_BROKER)
    while (await isLeft()) await store.clock.sleep(200, signal)
  }

  /** Without peers, no exchange may ever fetch the record of a message that is too old. See also `isTooOld`. */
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
/** After so many times `pullIntervalMs` without a complete exchange, a replica is not `working`. */
const SILENT_INTERVALS_MAX = 3
const DELIVERY_INTERVAL_MIN_MS = 1_000
/** How often times from the future, and changes that no broker will send, are discarded. */
const PRUNE_MS = 60_000

/** The inbox's deduplication window. It can be short, because merging a message twice changes nothing. */
const INBOX_WINDOW_MS = 3_600_000
