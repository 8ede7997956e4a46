/**
 * Delivers the records of one partition and commits the group's position. The consumer does not join the
 * Kafka group, because Holdfast assigns partitions with its own leases.
 *
 * States:
 * - opening: reads the committed position and verifies it against the log (reader.ts). If the log does not
 *   contain the position, the consumer starts at the oldest record. Duplicates are safe, but skipping would
 *   lose messages.
 * - open: fetches over a dedicated connection, because a fetch that waits for records delays all later
 *   requests on its connection.
 * - ended: any failed fetch ends the consumer, so that the next consumer verifies the position again.
 *
 * Invariant: every message before the committed position is acknowledged.
 */
import { orAbort } from '../../core/abort.ts'
import type { Log } from '../../core/log.ts'
import { type Alarm, after } from '../../core/timer.ts'
import type { SubscribeOptions } from '../broker.ts'
import type { LinkEvents, ServerConsumer } from '../subscription.ts'
import type { Cluster } from './cluster.ts'
import { fromKafka } from './envelope.ts'
import { hasCode, isUnreadable } from './errors.ts'
import { commitProgress, type GroupPartition, type OffsetProgress, readProgress } from './offsets.ts'
import { type FetchedItem, type KafkaPosition, KafkaReader, LOG_START } from './reader.ts'
import type { Starts } from './starts.ts'
import type { KafkaTopics, PartitionLeader } from './topics.ts'
import { Wire } from './wire.ts'

const FETCH_WAIT_MS = 1_000
const COMMIT_AFTER_MS = 100
const REFRESH_MS = 30_000

export interface KafkaLinkParts {
  readonly cluster: Cluster
  readonly topics: KafkaTopics
  readonly starts: Starts
  readonly place: GroupPartition
  readonly log: Log
}

export class KafkaLink implements ServerConsumer {
  readonly #options: SubscribeOptions
  readonly #parts: KafkaLinkParts
  /** The position before each unacknowledged message, oldest first. */
  readonly #unacknowledged = new Set<KafkaPosition>()
  #next: KafkaPosition = { offset: 0n, anchor: LOG_START }
  /** Records below this offset were already delivered to an earlier consumer of the group. */
  #deliveredBefore = 0n
  #wire: Wire | undefined
  #onAcknowledged: (() => void) | undefined
  #hasChanged = false
  /** Set while a commit is scheduled or in flight. */
  #commitAlarm: Alarm | undefined
  #committing: Promise<void> | undefined

  constructor(options: SubscribeOptions, parts: KafkaLinkParts) {
    this.#options = options
    this.#parts = parts
  }

  async open(events: LinkEvents): Promise<void> {
    const { cluster } = this.#parts
    const reader = await cluster.retry(() => this.#connect(events.signal), events.signal)
    const lose = (error: unknown): void => events.lose(cluster.unavailable(error))
    this.#deliver(reader, events).catch(lose)
    this.#refresh(reader.leader, events).catch(lose)
  }

  async close(): Promise<void> {
    this.#wire?.close()
    this.#commitAlarm?.cancel()
    await this.#committing
    if (this.#hasChanged) await this.#commit()
  }

  async #connect(signal: AbortSignal): Promise<KafkaReader> {
    const { cluster, starts, place } = this.#parts
    const leader = await this.#findLeader()
    const committed = await readProgress(cluster, place)
    signal.throwIfAborted()
    this.#wire?.close()
    this.#wire = new Wire(leader.address, cluster.options)
    const reader = new KafkaReader(leader, this.#wire)
    let stored: KafkaPosition | undefined = committed
    if (this.#options.from === 'latest') {
      const choose = async () =>
        committed === undefined ? reader.end() : ((await reader.verify(committed)) ?? reader.start())
      const start = await starts.findOrRecord(place, choose, signal)
      stored ??= start
    }
    const verified = stored && (await reader.verify(stored))
    this.#next = verified ?? (await reader.start())
    const isIntact = verified !== undefined || stored?.offset === this.#next.offset
    this.#deliveredBefore = isIntact ? (committed?.delivered ?? 0n) : 0n
    signal.throwIfAborted()
    // Log before committing. If the commit's reply is lost, a retry no longer sees the old position.
    if (stored !== undefined && !isIntact) this.#reportMove(stored)
    await commitProgress(cluster, place, this.#progress())
    return reader
  }

  #findLeader(): Promise<PartitionLeader> {
    const { topics, place } = this.#parts
    topics.forget(place.topic)
    return topics.leader(place.topic, place.partition).catch((error: Error) => {
      // Unwrap CONFIG_INVALID, which would stop the inbox consumer permanently. The ACL may be granted later.
      throw hasCode(error.cause, 'TOPIC_AUTHORIZATION_FAILED') ? error.cause : error
    })
  }

  #reportMove({ offset }: KafkaPosition): void {
    const { log, place } = this.#parts
    const fields = { broker: 'kafka', ...place, offset: String(offset), oldest: String(this.#next.offset) }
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

  async #deliver(reader: KafkaReader, events: LinkEvents): Promise<void> {
    const { topic, prefetch } = this.#options
    const { signal } = events
    while (!signal.aborted) {
      for (const step of await this.#read(reader, signal)) {
        while (this.#unacknowledged.size >= prefetch) await orAbort(this.#acknowledgment(), signal)
        if (signal.aborted || events.isPaused()) return
        const before = this.#next
        this.#next = step.after
        this.#commitSoon(events)
        if (step.record === undefined) continue
        this.#unacknowledged.add(before)
        events.deliver(
          fromKafka(step.record, step.batch, topic),
          step.after.offset <= this.#deliveredBefore,
          () => {
            this.#unacknowledged.delete(before)
            this.#commitSoon(events)
            this.#onAcknowledged?.()
          },
        )
      }
    }
  }

  async #read(reader: KafkaReader, signal: AbortSignal): Promise<Iterable<FetchedItem>> {
    const { offset } = this.#next
    try {
      return await reader.read(offset, FETCH_WAIT_MS)
    } catch (cause) {
      if (!isUnreadable(cause)) throw cause
      // Every new consumer fails at this batch too. Wait for the earlier messages to be acknowledged, or they
      // would be redelivered forever.
      while (this.#unacknowledged.size > 0) await orAbort(this.#acknowledgment(), signal)
      const { topic, partition } = this.#parts.place
      throw new Error(`offset ${offset} of ${topic}:${partition} is unreadable`, { cause })
    }
  }

  #acknowledgment(): Promise<void> {
    return new Promise((resolve) => {
      this.#onAcknowledged = resolve
    })
  }

  /**
   * Commits periodically, so that the group's offset does not expire. Also reloads the topic's metadata to
   * detect added partitions, or a leader that was replaced without noticing.
   */
  async #refresh({ topicId, epoch }: PartitionLeader, events: LinkEvents): Promise<void> {
    const { cluster } = this.#parts
    for (;;) {
      await cluster.options.clock.sleep(REFRESH_MS, events.signal)
      this.#commitSoon(events)
      cluster.rotate()
      const current = await this.#findLeader()
      if (current.topicId !== topicId || current.epoch > epoch)
        throw new Error('the partition has a new leader')
    }
  }

  #commitSoon(events: LinkEvents): void {
    this.#hasChanged = true
    if (events.signal.aborted) return
    this.#commitAlarm ??= after(this.#parts.cluster.options.clock, COMMIT_AFTER_MS, () => {
      this.#committing = this.#commit().then(() => {
        this.#commitAlarm = undefined
        if (this.#hasChanged) this.#commitSoon(events)
      }, events.lose)
    })
  }

  #commit(): Promise<void> {
    const { cluster, place } = this.#parts
    return cluster.retry(() => {
      this.#hasChanged = false
      return commitProgress(cluster, place, this.#progress())
    })
  }

  #progress(): OffsetProgress {
    const [position = this.#next] = this.#unacknowledged
    const { offset } = this.#next
    return { ...position, delivered: offset > this.#deliveredBefore ? offset : this.#deliveredBefore }
  }
}
