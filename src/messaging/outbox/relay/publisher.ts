import { channels } from '../../../core/diagnostics/channels.ts'
import { failpoint } from '../../../core/diagnostics/failpoint.ts'
import type { LogFields } from '../../../core/diagnostics/log.ts'
import { HoldfastError, isHoldfastError } from '../../../core/errors/errors.ts'
import { orAbort } from '../../../core/time/abort.ts'
import { raiseEpoch } from '../../../primitives/lease/raise-epoch.ts'
import { readServerRun } from '../../../store/server-run.ts'
import { untilVisible } from '../../../store/transaction/citus-visibility.ts'
import type { Message, PublishResult } from '../../broker/broker.ts'
import { withinUnthrottled } from '../../broker/throttle.ts'
import { outboxSource } from '../../dead-letters/source.ts'
import type { Deleter } from './deleter.ts'
import {
  classifyPublishResults,
  countedFailure,
  type PublishFailure,
  type Refusal,
  unavailableFailure,
  uncountedFailure,
} from './failures.ts'
import { park, readRetry, storeRetry } from './parking.ts'
import { abortPublish, type RelayPartition, type Route } from './partition.ts'
import { type Chunk, LARGE_BYTES_MAX, largeBytes, withPayloads } from './reader.ts'
import type { RelayContext } from './relay-context.ts'
import { messageOfOutboxRow, type ReadyRow } from './relay-statements.ts'
import { limitBatch, recordAnswered, recordUnanswered } from './unanswered-publishes.ts'

/**
 * The relay aborts a batch if the broker exceeds its own timeout by this much. The next batch is half as
 * large, so that a slow broker can still succeed.
 */
const REPLY_MS = 30_000

/**
 * The minimum interval between warnings about rejected messages. Without it, a missing queue would cause one
 * warning per message.
 */
const LOG_AGAIN_MS = 30_000

interface PublishAttempt {
  readonly stored: readonly ReadyRow[]
  readonly failures: readonly PublishFailure[]
}

const NO_ATTEMPT: PublishAttempt = { stored: [], failures: [] }

/**
 * Publishes batches to the broker, concurrently for different partitions. Then deletes or parks each message,
 * depending on its result.
 */
export class RelayPublisher {
  /** The number of new messages that are being published or parked. */
  inFlight = 0
  /** Bytes of the large payloads that are being published. */
  largeBytes = 0
  /** Set if the broker or the broker's store is closed. The relay then fails with this error. */
  closed: Error | undefined
  readonly #context: RelayContext
  readonly #deleter: Deleter
  #nextWarningAtMs = 0
  /** When each unavailable topic may be logged again. */
  readonly #unavailableWarnings = new Map<string, number>()

  constructor(context: RelayContext, deleter: Deleter) {
    this.#context = context
    this.#deleter = deleter
  }

  /**
   * Publishes new messages. Parks the messages that fail or must wait for an earlier message of their key.
   * Never rejects.
   */
  async send({ partition, rows }: Chunk): Promise<void> {
    const context = this.#context
    const large = rows.reduce((sum, row) => sum + largeBytes(row), 0)
    this.inFlight += rows.length
    this.largeBytes += large
    await this.#onRoute(partition, partition.ready, async () => {
      const free = rows.filter((row) => !row.is_behind)
      const attempt = await this.#attempt(partition, partition.ready, free)
      const { stored, failures } = attempt
      try {
        this.inFlight -= stored.length // the deleter counts these messages from now on
        if (stored.length > 0) this.#deleter.add(partition, stored)
        if (stored.length === rows.length) return
        partition.dirty = true
        const behind = rowsBehind(rows, attempt)
        if (failures.length + behind.length === 0 || !partition.lease.isHeld()) return
        const at = { name: context.outbox, partition: partition.id, signal: partition.signal }
        await this.#report(partition, await park(context.store, at, { failures, behind }))
      } finally {
        this.inFlight -= rows.length - stored.length
        this.largeBytes -= large
      }
    })
  }

  /**
   * Retries the parked messages that are due. Returns true if a message was published or became a dead
   * letter. Never rejects.
   */
  async retry(partition: RelayPartition): Promise<boolean> {
    const { store, outbox, options } = this.#context
    const at = { name: outbox, partition: partition.id, signal: partition.signal }
    let hasAdvanced = false
    await this.#onRoute(partition, partition.parked, async () => {
      const { keyQueues, groups } = await orAbort(readRetry(store, at, options.batchSize), at.signal)
      if (keyQueues.length === 0) return
      partition.deadKeys.forget() // an operator may have made a parked message a dead letter
      const reads = groups.map((rows) => withPayloads(this.#context, rows, LARGE_BYTES_MAX / groups.length))
      const whole = (await orAbort(Promise.all(reads), at.signal)).flat()
      const attempt = await this.#attempt(partition, partition.parked, whole)
      if (!partition.lease.isHeld()) return
      await this.#report(partition, await storeRetry(store, at, { keyQueues, ...attempt }))
      hasAdvanced = attempt.stored.length > 0 || attempt.failures.some(({ fate }) => fate === 'dead-letter')
    })
    return hasAdvanced
  }

  /** Marks `route` as busy while `work` runs. If the store fails, delays the next batch. */
  async #onRoute(partition: RelayPartition, route: Route, work: () => Promise<void>): Promise<void> {
    const context = this.#context
    route.isBusy = true
    try {
      await work()
      if (route.storing.failures > 0) route.storing.succeeded()
    } catch (error) {
      if (partition.signal.aborted) return
      route.pausedUntilMs = context.store.clock.monotonic() + route.storing.failed(error)
    } finally {
      partition.published(route)
      context.wakeup.notify()
    }
  }

  /** Logs and counts the failures. Ignores failures that did not count as an attempt. */
  async #report(partition: RelayPartition, failures: readonly PublishFailure[]): Promise<void> {
    if (failures.some(({ fate }) => fate === 'dead-letter')) partition.deadKeys.forget()
    await failpoint('outbox.relay.failures.recorded')
    const { counts, life } = this.#context
    for (const { row, error, fate, attempts } of failures) {
      if (attempts === (row.attempts ?? 0)) continue
      const fields = { topic: row.topic, id: row.message_id, attempts, error }
      if (fate === 'dead-letter') {
        counts.deadLetters++
        life.log.error('a message has become a dead letter', fields)
        continue
      }
      counts.retries++
      const nowMs = life.clock.monotonic()
      if (nowMs < this.#nextWarningAtMs) continue
      this.#nextWarningAtMs = nowMs + LOG_AGAIN_MS
      life.log.warn('the broker rejected a message; retrying', {
        ...fields,
        refusals: counts.retries,
        isRetried: true,
      })
    }
    this.#context.requestDueCheck()
  }

  #warnUnavailable({ row: { topic }, error }: Refusal): void {
    const { clock, log } = this.#context.life
    if (clock.monotonic() < (this.#unavailableWarnings.get(topic) ?? 0)) return
    this.#unavailableWarnings.set(topic, clock.monotonic() + LOG_AGAIN_MS)
    log.warn('a destination is unavailable; its messages are parked', { topic, error })
  }

  /** Publishes the rows, or only some of them if recent batches got no reply. Never rejects. */
  async #attempt(
    partition: RelayPartition,
    route: Route,
    given: readonly ReadyRow[],
  ): Promise<PublishAttempt> {
    if (given.length === 0) return NO_ATTEMPT
    const context = this.#context
    const rows = limitBatch(route, given)
    let results: readonly PublishResult[]
    try {
      await orAbort(partition.deadKeys.overtake(context.store, context.outbox, rows), partition.signal)
      results = await this.#publish(partition, route, rows)
      if (!Array.isArray(results)) throw new TypeError('the broker did not return a list of results')
      await failpoint('outbox.relay.published')
    } catch (error) {
      if (partition.signal.aborted) return NO_ATTEMPT
      if (isHoldfastError(error, 'BROKER_CLOSED') || isHoldfastError(error, 'STORE_CLOSED'))
        this.closed = error
      this.#pause(route, error, { partition: partition.id })
      if (isHoldfastError(error, 'STALE_FENCE')) await this.#raiseEpoch(partition, error.details.current)
      return NO_ATTEMPT
    }
    const { stored, refused, unavailable, unknown } = classifyPublishResults(rows, results)
    context.counts.relayed += stored.length
    if (partition.signal.aborted) return { stored, failures: [] }
    const failures = refused.map((refusal) => countedFailure(context, refusal))
    failures.push(...unavailable.map((refusal) => unavailableFailure(context, refusal)))
    for (const refusal of unavailable) this.#warnUnavailable(refusal)
    if (unknown === undefined) {
      recordAnswered(route, rows)
      route.publishing.succeeded()
    } else failures.push(...this.#handleMissingReply(route, unknown, rows.length))
    return { stored, failures }
  }

  /** Calls the broker with a timeout. Throws only if `signal` has fired or the batch was certainly not stored. */
  async #publish(
    { signal, lease, id }: RelayPartition,
    route: Route,
    rows: readonly ReadyRow[],
  ): Promise<readonly PublishResult[]> {
    const { store, options, outbox, life } = this.#context
    const visible = untilVisible(store, signal, life.log)
    if (visible !== undefined) await visible
    if (!lease.isHeld()) throw lease.signal.reason
    signal.throwIfAborted()
    const { broker } = options
    const serverRun = Number(rows[0]?.server_run)
    const publisher = {
      scope: outboxSource(outbox),
      partition: String(id),
      epoch: lease.epoch,
      owner: lease.owner,
      origin: { serverRun, isCurrent: async () => (await readServerRun(store)) === serverRun },
    }
    const batch: Message[] = rows.map(messageOfOutboxRow)
    const limitMs = REPLY_MS + (broker.timeoutMs ?? 0)
    const send = () => {
      const publishing = broker.publish(batch, { signal: route.controller.signal, publisher })
      // A broker that ignores the signal must not delay `stop`.
      const reply = orAbort(publishing, route.controller.signal)
      return withinUnthrottled(store.clock, limitMs, broker, reply, () => {
        const details = { broker: broker.name, reason: `no reply for ${limitMs} ms` }
        const error = new HoldfastError('BROKER_UNAVAILABLE', details, { outcome: 'unknown' })
        abortPublish(route, error)
        return error
      })
    }
    try {
      const call = { outbox, broker: broker.name, messages: batch }
      return await channels.relay.trace(call, send, (results) => results)
    } catch (error) {
      // One bad message may have caused the error. The result `unknown` makes the relay send smaller batches
      // until it finds that message.
      if (signal.aborted || (isHoldfastError(error) && error.outcome === 'not-applied')) throw error
      return batch.map(() => ({ kind: 'unknown', error }))
    }
  }

  /**
   * Recovers from a database restore, after which the broker may reject this relay's epoch as too old. Raises
   * the stored epoch and releases the lease, so that the next epoch is above `seen`. Does nothing if another
   * relay has taken over.
   */
  async #raiseEpoch({ id, lease }: RelayPartition, seen: bigint): Promise<void> {
    const { store, life } = this.#context
    // Ignore a failure. The broker will reject the next batch too, and this method then runs again.
    const isRaised = await raiseEpoch(store, lease, seen).catch(() => false)
    if (isRaised)
      life.log.warn(
        'the broker has seen newer epochs than this worker has, probably because the outbox was restored from a backup; continuing with a higher epoch',
        { partition: id, epoch: lease.epoch, seen },
      )
  }

  /** Reports the error and delays the next batch on `route`. Returns the length of the delay. */
  #pause(route: Route, error: unknown, fields: LogFields): number {
    const waitMs = route.publishing.failed(error, fields)
    route.pausedUntilMs = this.#context.store.clock.monotonic() + waitMs
    return waitMs
  }

  /** Handles a message that got no reply. The cause may be the message itself or a broker outage. */
  #handleMissingReply(route: Route, unknown: Refusal, tried: number): PublishFailure[] {
    const { message_id: id, partition_no: partition } = unknown.row
    const verdict = recordUnanswered(route, { id, tried, relayed: this.#context.counts.relayed })
    const waitMs = this.#pause(route, unknown.error, { partition, id, messages: tried })
    if (verdict === 'pause') return []
    // Delay this message twice as long as the next batch, so that other messages are published before it.
    if (verdict === 'avoid') return [uncountedFailure(unknown, 2 * waitMs)]
    return [countedFailure(this.#context, unknown)]
  }
}

/** Returns the rows that must wait, because an earlier message with the same key is parked or has failed. */
function rowsBehind(rows: readonly ReadyRow[], { stored, failures }: PublishAttempt): ReadyRow[] {
  const failedKeys = new Set(failures.map(({ row }) => row.message_key))
  failedKeys.delete(null)
  const tried = new Set([...stored, ...failures.map(({ row }) => row)])
  return rows.filter((row) => row.is_behind || (failedKeys.has(row.message_key) && !tried.has(row)))
}
