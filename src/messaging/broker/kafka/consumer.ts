/**
 * Delivers the records of one partition and commits the group's position. The consumer does not join the
 * Kafka group, because Holdfast assigns partitions with its own leases.
 *
 * States:
 * - opening: takes the lower of the committed position and the store's (read-progress.ts), and verifies it against the
 *   log (reader.ts). If the log does not contain the position, the consumer starts at the oldest record. Duplicates are safe, but skipping would
 *   lose messages.
 * - open: fetches together with the node's other subscriptions (fetcher.ts).
 * - ended: any failed fetch ends the consumer, so that the next consumer verifies the position again.
 *
 * Invariant: every message before the committed position is acknowledged.
 */

import type { Log } from '../../../core/diagnostics/log.ts'
import { orAbort } from '../../../core/time/abort.ts'
import { type Alarm, after } from '../../../core/time/timer.ts'
import type { GroupPosition, StoredPosition, SubscribeOptions } from '../broker.ts'
import { ReadProgress } from '../read-progress.ts'
import { claimGroup } from '../store-mark.ts'
import type { ServerConsumer, ServerConsumerEvents } from '../subscription.ts'
import type { Cluster } from './cluster.ts'
import { fromKafka } from './envelope.ts'
import { isUnreadable } from './errors.ts'
import type { Fetcher } from './fetcher.ts'
import type { PartitionLeader } from './kafka-client.ts'
import {
  commitProgress,
  type GroupPartition,
  type OffsetProgress,
  readProgress,
  readProgresses,
} from './offsets.ts'
import { type FetchedItem, type KafkaPosition, KafkaReader, LOG_START } from './reader.ts'
import type { StartPositions } from './start-positions.ts'
import type { KafkaTopics } from './topics.ts'

const COMMIT_AFTER_MS = 100
const REFRESH_MS = 30_000
/**
 * Committing an offset also writes this store's ownership mark (see store-mark.ts), which would overwrite the
 * mark of another store that has taken over the group. So the owner is checked before a commit, if the last
 * check is older than this.
 */
const MARK_CHECK_MS = 1_000

interface KafkaConsumerContext {
  readonly cluster: Cluster
  readonly topics: KafkaTopics
  readonly startPositions: StartPositions
  readonly groupPartition: GroupPartition
  readonly log: Log
}

export class KafkaConsumer implements ServerConsumer {
  readonly #options: SubscribeOptions
  readonly #context: KafkaConsumerContext
  #reading = new ReadProgress('', { offset: 0n, anchor: LOG_START }, undefined)
  /** Records below this offset were already acknowledged to an earlier consumer of the group. */
  #acknowledgedBefore = 0n
  /** Records below this offset were already delivered to an earlier consumer of the group. */
  #deliveredBefore = 0n
  #onAcknowledged: (() => void) | undefined
  #mark: string | undefined
  #markReadAtMs = 0
  #hasChanged = false
  /** Set while a commit is scheduled or in flight. */
  #commitAlarm: Alarm | undefined
  #committing: Promise<void> | undefined

  constructor(options: SubscribeOptions, context: KafkaConsumerContext) {
    this.#options = options
    this.#context = context
  }

  async open(events: ServerConsumerEvents): Promise<void> {
    const { cluster } = this.#context
    const { reader, fetcher } = await cluster.retry(() => this.#connect(events.signal), events.signal)
    const fail = (error: unknown): void => events.fail(cluster.unavailable(error))
    this.#deliver(reader, fetcher, events).catch(fail)
    this.#refresh(reader.leader, events).catch(fail)
  }

  async close(): Promise<void> {
    this.#commitAlarm?.cancel()
    await this.#committing
    if (this.#hasChanged) await this.#commit()
  }

  groupPosition(): GroupPosition | undefined {
    return this.#reading.position()
  }

  get #next(): KafkaPosition {
    return this.#reading.next as KafkaPosition
  }

  async #connect(signal: AbortSignal): Promise<{ reader: KafkaReader; fetcher: Fetcher }> {
    const { cluster, topics, startPositions, groupPartition } = this.#context
    const leader = await this.#findLeader()
    const partitions = await topics.partitionsOf(groupPartition.topic)
    const all = await readProgresses(cluster, groupPartition, [...Array(partitions).keys()])
    this.#claim(all)
    const committed = all[groupPartition.partition]
    signal.throwIfAborted()
    const fetcher = await cluster.fetcherOf(leader.address)
    const reader = new KafkaReader(leader, cluster.connectionTo('metadata', leader.address))
    const log = `kafka ${this.#mark}`
    // An offset without an anchor was set by an operator or by another program, and overrules the store.
    const isReset = committed !== undefined && committed.anchor === undefined
    const stored = this.#options.stored?.log === log && !isReset ? this.#options.stored : undefined
    let wanted = await lowerOf(reader, committed, stored)
    if (this.#options.from === 'latest') {
      const starts = await startPositions.findOrRecord(groupPartition, () => this.#chooseStarts(all), signal)
      wanted ??= starts[groupPartition.partition]
    }
    const verified = wanted && (await reader.verify(wanted))
    const start = verified ?? (await reader.start())
    const isAhead = stored !== undefined && stored.next.offset > start.offset
    this.#reading = new ReadProgress(
      log,
      start,
      isAhead && (await reader.verify(stored.next)) ? stored : undefined,
    )
    const isIntact = verified !== undefined || wanted?.offset === start.offset
    this.#acknowledgedBefore = isIntact ? (committed?.offset ?? 0n) : 0n
    this.#deliveredBefore = isIntact ? (committed?.delivered ?? 0n) : 0n
    signal.throwIfAborted()
    // Log before the commit overwrites the lost position. A retry could no longer detect the loss.
    if (wanted !== undefined && !isIntact) this.#logLostPosition(wanted)
    await commitProgress(cluster, groupPartition, this.#progress())
    return { reader, fetcher }
  }

  /** @throws GROUP_TAKEN */
  #claim(found: readonly (OffsetProgress | undefined)[]): void {
    this.#mark = claimGroup(
      this.#options,
      found.map((progress) => progress?.mark),
    )
    this.#markReadAtMs = this.#context.cluster.options.clock.monotonic()
  }

  /** A new group starts at the end of each partition, unless another program has committed a position under its name. */
  async #chooseStarts(all: readonly (OffsetProgress | undefined)[]): Promise<KafkaPosition[]> {
    const { cluster, topics, groupPartition } = this.#context
    const starts: KafkaPosition[] = []
    for (const [partition, committed] of all.entries()) {
      const leader = await topics.leader(groupPartition.topic, partition)
      const reader = new KafkaReader(leader, cluster.connectionTo('metadata', leader.address))
      starts.push(
        committed === undefined
          ? await reader.end()
          : ((await reader.verify(committed)) ?? (await reader.start())),
      )
    }
    return starts
  }

  #findLeader(): Promise<PartitionLeader> {
    const { topics, groupPartition } = this.#context
    topics.forget(groupPartition.topic)
    return topics.leader(groupPartition.topic, groupPartition.partition)
  }

  #logLostPosition({ offset }: KafkaPosition): void {
    const { log, groupPartition } = this.#context
    const fields = {
      broker: 'kafka',
      ...groupPartition,
      offset: String(offset),
      oldest: String(this.#next.offset),
    }
    if (offset < this.#next.offset)
      log.error(
        'the broker has deleted messages that the group had not acknowledged; raise retention.ms',
        fields,
      )
    else
      log.warn(
        "the group's position no longer exists in the partition; reading from the oldest message",
        fields,
      )
  }

  async #deliver(reader: KafkaReader, fetcher: Fetcher, events: ServerConsumerEvents): Promise<void> {
    const { topic, prefetch, mayDecodeId } = this.#options
    const { signal } = events
    while (!signal.aborted) {
      for (const item of await this.#read(reader, fetcher, signal)) {
        while (this.#reading.unacknowledgedCount >= prefetch) await orAbort(this.#acknowledgment(), signal)
        if (signal.aborted || events.isPaused()) return
        const before = this.#next
        const offset = item.after.offset - 1n
        const isFinished = this.#reading.isFinished(offset)
        this.#reading.pass(item.after)
        this.#commitSoon(events)
        if (item.record === undefined || isFinished) continue
        this.#reading.deliver(offset, before)
        const isReread = offset < this.#acknowledgedBefore
        events.deliver(
          fromKafka(item.record, item.batch, { ...reader.leader, topic, mayDecodeId }),
          !isReread && offset < this.#deliveredBefore,
          () => {
            this.#reading.acknowledge(offset)
            this.#commitSoon(events)
            this.#onAcknowledged?.()
          },
          { isReread },
        )
      }
    }
  }

  async #read(reader: KafkaReader, fetcher: Fetcher, signal: AbortSignal): Promise<Iterable<FetchedItem>> {
    const { offset } = this.#next
    try {
      return await reader.read(offset, { fetcher, signal })
    } catch (cause) {
      if (!isUnreadable(cause)) throw cause
      // Wait until the delivered messages are acknowledged. Every new consumer fails at this batch too, so
      // throwing immediately would redeliver those messages forever.
      while (this.#reading.unacknowledgedCount > 0) await orAbort(this.#acknowledgment(), signal)
      const { topic, partition } = this.#context.groupPartition
      throw new Error(`offset ${offset} of ${topic}:${partition} is unreadable`, { cause })
    }
  }

  #acknowledgment(): Promise<void> {
    return new Promise((resolve) => {
      this.#onAcknowledged = resolve
    })
  }

  /**
   * Commits periodically, so that the group's offset does not expire. Also reloads the topic's metadata,
   * because a fetch does not always reveal a new leader.
   */
  async #refresh({ topicId, epoch }: PartitionLeader, events: ServerConsumerEvents): Promise<void> {
    const { cluster } = this.#context
    for (;;) {
      await cluster.options.clock.sleep(REFRESH_MS, events.signal)
      this.#commitSoon(events)
      cluster.switchNode()
      const current = await this.#findLeader()
      if (current.topicId !== topicId || current.epoch > epoch)
        throw new Error('the partition has a new leader')
    }
  }

  #commitSoon(events: ServerConsumerEvents): void {
    this.#hasChanged = true
    if (events.signal.aborted) return
    this.#commitAlarm ??= after(this.#context.cluster.options.clock, COMMIT_AFTER_MS, () => {
      this.#committing = this.#commit().then(() => {
        this.#commitAlarm = undefined
        if (this.#hasChanged) this.#commitSoon(events)
      }, events.fail)
    })
  }

  #commit(): Promise<void> {
    const { cluster, groupPartition } = this.#context
    return cluster.retry(async () => {
      if (cluster.options.clock.monotonic() - this.#markReadAtMs >= MARK_CHECK_MS)
        this.#claim([await readProgress(cluster, groupPartition)])
      this.#hasChanged = false
      return commitProgress(cluster, groupPartition, this.#progress())
    })
  }

  #progress(): OffsetProgress {
    const { offset } = this.#next
    return {
      ...(this.#reading.oldest as KafkaPosition),
      mark: this.#mark,
      delivered: offset > this.#deliveredBefore ? offset : this.#deliveredBefore,
    }
  }
}

/** Chooses between the group's committed position and the one in its store. */
async function lowerOf(
  reader: KafkaReader,
  committed: KafkaPosition | undefined,
  stored: StoredPosition | undefined,
): Promise<KafkaPosition | undefined> {
  if (stored === undefined || committed === undefined) return committed ?? stored?.oldest
  const { oldest, mayRewind } = stored
  if (!mayRewind || committed.offset <= oldest.offset) return committed
  const isOfThisLog = oldest.offset <= (await reader.offset('start')) || (await reader.verify(oldest))
  return isOfThisLog ? oldest : committed
}
