import { randomUUID } from 'node:crypto'
import type { Broker } from '../broker/index.ts'
import type { ReplicaId } from '../causality/index.ts'
import { HoldfastError } from '../core/errors.ts'
import type { Log } from '../core/log.ts'
import { checkArguments, isText } from '../core/options.ts'
import { type Consumer, type ConsumerFigures, createInbox } from '../inbox/index.ts'
import type { Relay, RelayFigures } from '../outbox/index.ts'
import { requireRevision } from '../store/migrations.ts'
import type { Store } from '../store/store.ts'
import type { Transaction } from '../store/transaction.ts'
import { type Background, background, type Life } from '../worker/background.ts'
import { every } from '../worker/every.ts'
import { backgroundGroup } from '../worker/group.ts'
import type { Health } from '../worker/health.ts'
import type { MergeSettings } from './merge-incoming.ts'
import { encodeMessage, topicOf } from './message.ts'
import { prune } from './prune.ts'
import { type PullReport, pull } from './pull.ts'
import type { Replica } from './replica.ts'
import type { ResolvedReplica } from './replica-options.ts'
import { type ResolvedStart, resolveStartOptions, type StartOptions } from './start-options.ts'
import { replicaTables } from './tables.ts'

export interface RunningFigures {
  readonly relay: RelayFigures | undefined
  readonly consumer: ConsumerFigures | undefined
  readonly pulls: number
  readonly pullsFailed: number
}

export interface Running extends Background {
  /** Pulls from the peer now. @throws PeerUnavailableError */
  pull(peer: ReplicaId): Promise<PullReport>
  figures(): RunningFigures
}

export interface RunningParts extends MergeSettings {
  readonly store: Store
  readonly options: ResolvedReplica
  readonly log: Log
  identify(tx: Transaction): Promise<void>
}

/** @throws CONFIG_INVALID with all problems */
export function startReplica(replica: Replica, given: StartOptions, parts: RunningParts): Running {
  return new RunningReplica(replica, resolveStartOptions(given, parts.options), parts)
}

class RunningReplica implements Running {
  readonly #part: Background
  readonly #parts: RunningParts
  readonly #given: ResolvedStart
  readonly #replica: Replica
  readonly #stopping = new AbortController()
  #relay: Relay | undefined
  #consumer: Consumer | undefined
  #pulls = 0
  #pullsFailed = 0

  constructor(replica: Replica, given: ResolvedStart, parts: RunningParts) {
    this.#replica = replica
    this.#given = given
    this.#parts = parts
    const { store, options, log } = parts
    const { autostart, signal } = given
    this.#part = background(
      {
        name: 'replica',
        fields: { replica: options.id },
        clock: store.clock,
        log,
        drainMs: 10_000,
        autostart,
        signal,
      },
      (life) => this.#run(life),
    )
  }

  get ready(): Promise<void> {
    return this.#part.ready
  }

  get done(): Promise<void> {
    return this.#part.done
  }

  start(): void {
    this.#part.start()
  }

  /** The state of the replica, or of its relay or consumer if that is worse. */
  health(): Health {
    const own = this.#part.health()
    const [relay, consumer] = [this.#relay?.health(), this.#consumer?.health()]
    if (own.state !== 'working') return own
    return [relay, consumer].find((health) => health !== undefined && health.state !== 'working') ?? own
  }

  async pull(peer: ReplicaId): Promise<PullReport> {
    const { peers, pullTimeoutMs } = this.#given
    checkArguments('replica.pull', isText('peer', peer))
    const link = peers[peer]
    if (link === undefined)
      throw new HoldfastError('CONFIG_INVALID', {
        subject: 'replica.pull',
        problems: [`"${peer}" has no link`],
      })
    const signal = AbortSignal.any([this.#stopping.signal, AbortSignal.timeout(pullTimeoutMs)])
    try {
      const report = await pull({ ...this.#parts, peer, link, signal })
      this.#pulls++
      return report
    } catch (error) {
      this.#pullsFailed++
      throw error
    }
  }

  figures(): RunningFigures {
    return {
      relay: this.#relay?.figures(),
      consumer: this.#consumer?.figures(),
      pulls: this.#pulls,
      pullsFailed: this.#pullsFailed,
    }
  }

  stop(options?: { readonly drainMs?: number }): Promise<void> {
    const stopped = this.#part.stop(options)
    this.#stopping.abort(new DOMException('the replica was stopped', 'AbortError'))
    return stopped
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop()
  }

  async #run(life: Life): Promise<void> {
    const { store } = this.#parts
    await store.transaction(async (tx) => {
      await requireRevision(tx, replicaTables)
      await this.#parts.identify(tx)
    })
    const { broker, peers, pullEveryMs, pulseEveryMs, pruneEveryMs } = this.#given
    const messages = broker && this.#startMessages(broker)
    life.started()
    try {
      await Promise.all([
        ...Object.keys(peers).map((peer) =>
          every(life, { name: `pull from ${peer}`, everyMs: pullEveryMs }, () => this.pull(peer)),
        ),
        broker &&
          every(life, { name: 'send a pulse', everyMs: pulseEveryMs }, () =>
            this.#pulse(broker, life.stopping),
          ),
        every(life, { name: 'prune records', everyMs: pruneEveryMs }, () => this.#prune(life.stopping)),
      ])
    } finally {
      await messages?.stop()
    }
  }

  #startMessages(broker: Broker): Background {
    const { set, id } = this.#parts.options
    const { concurrency, ttlMs, peers, messageAgeMaxMs } = this.#given
    const { log, store } = this.#parts
    // Without links to peers no deleted record is pruned, so a message of any age can be merged.
    const ageMaxMs = Object.keys(peers).length > 0 ? messageAgeMaxMs : undefined
    const relay = this.#replica.outbox.relay({ broker, ttlMs, log })
    const inbox = createInbox(store, { windowMs: DUPLICATES_MS, payloadLimitBytes: 268_435_456 })
    const consumer = inbox.consumer({
      broker,
      topic: topicOf(set),
      group: `replica/${id}`,
      concurrency,
      ttlMs,
      log,
      handler: (tx, message) => this.#replica.receive(tx, message.payload, { messageAgeMaxMs: ageMaxMs }),
    })
    this.#relay = relay
    this.#consumer = consumer
    return backgroundGroup({ relay, consumer })
  }

  async #pulse(broker: Broker, signal: AbortSignal): Promise<void> {
    const { set, id } = this.#parts.options
    const payload = JSON.stringify(encodeMessage({ kind: 'pulse', from: id }))
    const publishedAtMs = this.#parts.store.clock.now()
    const message = { id: randomUUID(), topic: topicOf(set), key: null, headers: {}, payload, publishedAtMs }
    await broker.publish([message], { signal })
  }

  #prune(signal: AbortSignal): Promise<unknown> {
    const { messageAgeMaxMs, conflictsKeptMs } = this.#given
    const { store, options } = this.#parts
    return prune(store, options, { messageAgeMaxMs, conflictsKeptMs, signal })
  }
}

/** A message that is merged twice changes nothing, so the inbox only saves work. */
const DUPLICATES_MS = 3_600_000
