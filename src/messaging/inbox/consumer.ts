import { aborted } from '../../core/time/abort.ts'
import { deferred } from '../../core/time/deferred.ts'
import { maxCallbackConnections } from '../../primitives/callback/pool-turns.ts'
import { uniqueOwner } from '../../primitives/lease/owner.ts'
import { runPartitions } from '../../primitives/lease/run-partitions.ts'
import { type Background, BackgroundPart, type Life } from '../../primitives/worker/background.ts'
import { DRAIN_TIMEOUT_MS } from '../../primitives/worker/drain.ts'
import { runTogether } from '../../primitives/worker/run-together.ts'
import { PrioritySemaphore } from '../../store/priority-semaphore.ts'
import type { Store } from '../../store/store.ts'
import { consumerScope } from '../consumer-id.ts'
import { DEFAULT_PREFETCH, type ResolvedConsumer } from './consumer-options.ts'
import { retryDeadLetters } from './dead-letter-retries.ts'
import type { MessageSource } from './message-source.ts'
import { ConsumerPartition } from './partition.ts'
import { PartitionSessions } from './partition-sessions.ts'
import { HandlerRunner, type HandlerTotals } from './runner.ts'
import { MessageScheduler } from './scheduler.ts'
import { followPartitions } from './topic-partitions.ts'

export interface ConsumerStats extends Readonly<HandlerTotals> {
  readonly group: string
  /** The number of partitions that this process reads, out of `partitionsTotal`. */
  readonly partitions: number
  readonly partitionsTotal: number
  /** The number of delivered messages that are waiting or being handled. */
  readonly inFlight: number
  /**
   * The number of keys with parked messages. A parked message counts separately if it has no key, or if later
   * messages may overtake it.
   */
  readonly parkedKeys: number
  /** The number of running handlers. */
  readonly running: number
  /** True if the last attempt has failed. The consumer's state is then `waiting`. */
  readonly isFailing: boolean
}

export interface Consumer extends Background {
  /** Returns the current state and the totals since the consumer was created. */
  stats(): ConsumerStats
}

/** How long running handlers have to finish when their partition moves to another running process. */
const HANDOVER_MS = 10_000

/**
 * Returns a consumer, which handles the messages of `topic` for `group` after it was started. Each message is
 * handled in one transaction. That transaction contains the handler's writes, the messages that it publishes,
 * and the record that the message was handled.
 *
 * Guarantee: messages of one key are handled one after the other, in the order of delivery, by one process at a
 * time. A message that keeps failing becomes a dead letter in the same store.
 *
 * The consumer works as soon as the store, its tables and the broker are available, and retries until then.
 * `owner` is its label in `holdfast status`, and need not be unique.
 */
export function createConsumer(
  store: Store,
  given: Omit<ResolvedConsumer, 'owner' | 'prefetch'> & {
    readonly owner?: string | undefined
    readonly prefetch?: number | undefined
  },
): Consumer {
  const prefetch = given.prefetch ?? given.broker.defaultPrefetch ?? DEFAULT_PREFETCH
  const options = { ...given, prefetch, owner: uniqueOwner(given.owner) }
  const { group, log } = options
  const totals: HandlerTotals = { handled: 0, duplicates: 0, retries: 0, deadLetters: 0 }
  let run: ConsumerRun | undefined
  let runner: HandlerRunner | undefined
  const worker = new BackgroundPart(
    {
      name: 'consumer',
      fields: { group },
      clock: store.clock,
      log,
      drainTimeoutMs: DRAIN_TIMEOUT_MS,
    },
    async (life) => {
      runner = new HandlerRunner(life, store, options, totals)
      run = new ConsumerRun(life, store, options, runner)
      await run.run().finally(() => runner?.close())
    },
  )

  const stats = (): ConsumerStats => ({
    group,
    partitions: run?.subscriptions ?? 0,
    partitionsTotal: run?.partitionNames.length ?? 0,
    inFlight: run?.scheduler.size ?? 0,
    parkedKeys: run?.parkedKeys ?? 0,
    running: run?.scheduler.running ?? 0,
    isFailing: runner?.isFailing === true,
    ...totals,
  })

  return Object.assign(worker, { stats })
}

class ConsumerRun {
  readonly scheduler: MessageScheduler
  /** Grows if partitions are added to the topic. */
  readonly partitionNames: string[] = []
  readonly #life: Life
  readonly #store: Store
  readonly #options: ResolvedConsumer
  readonly #partitions = new Set<ConsumerPartition>()
  #hasReadLeases = false
  readonly #parkingTurns: PrioritySemaphore
  readonly #failed = deferred<never>()

  constructor(life: Life, store: Store, options: ResolvedConsumer, runner: HandlerRunner) {
    this.#life = life
    this.#store = store
    this.#options = options
    this.scheduler = new MessageScheduler(life, runner, options)
    const handlers = Math.min(options.concurrencyPerWorker, maxCallbackConnections(store))
    this.#parkingTurns = new PrioritySemaphore(Math.max(1, Math.floor(handlers / 2)))
  }

  get subscriptions(): number {
    return [...this.#partitions].filter(({ isSubscribed }) => isSubscribed).length
  }

  get parkedKeys(): number {
    return this.sources().reduce((sum, { parking }) => sum + parking.size, 0)
  }

  /** Runs until the consumer stops. @throws errors that a retry cannot fix */
  run(): Promise<void> {
    const store = this.#store
    const options = this.#options
    const found = deferred<void>()
    return runTogether(
      this.#life,
      (life) => followPartitions(life, options, this.partitionNames, found.resolve),
      async (life) => {
        await Promise.race([found.promise, aborted(life.stopping)])
        if (!life.stopping.aborted) await this.#readTopic(life)
      },
      (life) => retryDeadLetters(life, store, options, this),
      ({ stopping }) => Promise.race([this.#failed.promise, aborted(stopping)]),
    )
  }

  /** Returns one message source for each partition whose messages this process can handle. */
  sources(): MessageSource[] {
    return [...this.#partitions].flatMap(({ source }) => source ?? [])
  }

  #readTopic(life: Life): Promise<void> {
    const { topic, group, owner, ttlMs } = this.#options
    const started = (): void => {
      this.#hasReadLeases = true
      this.#reportReady()
    }
    const context = {
      life,
      store: this.#store,
      options: this.#options,
      scheduler: this.scheduler,
      sessions: new PartitionSessions(this.#store, this.#options),
      parkingTurns: this.#parkingTurns,
      onSubscribed: () => this.#reportReady(),
      onFailed: this.#failed.reject,
    }
    return runPartitions({ ...life, started }, this.#store, {
      scope: consumerScope({ group, topic }),
      names: this.partitionNames,
      owner,
      ttlMs,
      drainTimeoutMs: HANDOVER_MS,
      open: (lease) => {
        const partition = new ConsumerPartition(context, topic, lease)
        this.#partitions.add(partition)
        void partition.ended.then(() => this.#partitions.delete(partition))
        return partition
      },
    })
  }

  #reportReady(): void {
    if (this.#hasReadLeases && this.subscriptions === this.#partitions.size) this.#life.started()
  }
}
