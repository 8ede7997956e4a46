import type { Message, PublishResult } from '../broker/broker.ts'
import { orAbort } from '../core/abort.ts'
import { HoldfastError, isHoldfastError } from '../core/errors.ts'
import { failpoint } from '../core/failpoint.ts'
import { after } from '../core/timer.ts'
import { raiseEpoch } from '../lease/raise-epoch.ts'
import type { Deleter } from './deleter.ts'
import { recordRefusals } from './failures.ts'
import type { Partition } from './partition.ts'
import { type Chunk, largeBytes } from './reader.ts'
import type { RelayContext } from './relay-context.ts'
import { type ReadyRow, toMessage } from './relay-statements.ts'
import { type Refusal, settle } from './settle.ts'
import { sourceOf } from './tables.ts'

/** A broker that needs longer for a batch is reported. Its partition waits, because the messages may still be on their way. */
const REPLY_MS = 30_000

/** Publishes the messages that were read, several partitions concurrently, and acts on the result of each. */
export class Publisher {
  readonly #context: RelayContext
  readonly #deleter: Deleter
  #publishing = 0

  constructor(context: RelayContext, deleter: Deleter) {
    this.#context = context
    this.#deleter = deleter
  }

  get isIdle(): boolean {
    return this.#publishing === 0
  }

  send({ partition, rows }: Chunk): void {
    const context = this.#context
    const due = partition.admit(rows, context.store.clock.monotonic())
    if (due.length === 0) return
    const admitted = partition.silences.limit(due)
    if (admitted.length < due.length) partition.dirty = true
    const large = admitted.reduce((sum, row) => sum + largeBytes(row), 0)
    partition.busy = true
    this.#publishing++
    context.inFlight += admitted.length
    context.largeBytes += large
    void this.#publish(partition, admitted).finally(() => {
      this.#publishing--
      context.largeBytes -= large
      partition.published()
      context.bell.ring()
    })
  }

  /** Never rejects. */
  async #publish(partition: Partition, rows: readonly ReadyRow[]): Promise<void> {
    const context = this.#context
    let results: readonly PublishResult[]
    try {
      results = await this.#send(partition, rows)
      await failpoint('outbox.relay.published')
    } catch (error) {
      context.inFlight -= rows.length
      partition.dirty = true
      if (partition.signal.aborted) return
      this.#pause(partition, error)
      if (isHoldfastError(error, 'STALE_FENCE')) await this.#raiseEpoch(partition, error.details.current)
      return
    }
    const { stored, refused, unknown } = settle(rows, results)
    context.inFlight -= rows.length - stored.length
    if (stored.length > 0) {
      context.counts.addRelayed(stored.length)
      this.#deleter.add(partition, stored)
    }
    if (partition.signal.aborted) return
    if (stored.length < rows.length) partition.dirty = true
    if (unknown === undefined) {
      partition.silences.answered(rows)
      partition.publishing.succeeded()
    } else if (this.#suspect(partition, unknown, rows.length) === 'count') refused.push(unknown)
    if (refused.length > 0) await this.#record(partition, refused)
  }

  /** @throws errors that state that nothing was sent */
  async #send(partition: Partition, rows: readonly ReadyRow[]): Promise<readonly PublishResult[]> {
    const { store, options, outbox } = this.#context
    const { signal, lease, id } = partition
    if (!lease.isHeld()) throw lease.signal.reason
    const { owner, epoch } = lease
    const publisher = { scope: sourceOf(outbox.name), partition: String(id), epoch, owner }
    const batch: Message[] = rows.map(toMessage)
    const { name } = options.broker
    const late = after(store.clock, REPLY_MS, () => {
      const reason = `no reply for ${REPLY_MS} ms; still waiting`
      const error = new HoldfastError('BROKER_UNAVAILABLE', { broker: name, reason }, { outcome: 'unknown' })
      partition.publishing.failed(error, { partition: id, messages: batch.length })
    })
    try {
      // A broker that ignores the signal must not delay `stop`.
      return await orAbort(options.broker.publish(batch, { signal, publisher }), signal)
    } catch (error) {
      // Any other error may be the fault of one message.
      if (signal.aborted || (isHoldfastError(error) && error.outcome === 'not-applied')) throw error
      return batch.map(() => ({ kind: 'unknown', error }))
    } finally {
      late.cancel()
    }
  }

  /**
   * The broker has seen a newer epoch. Either another relay holds the lease, or the outbox's store went back in time. In
   * the second case this relay still holds the lease. It releases the lease and acquires it again under an epoch above `seen`.
   */
  async #raiseEpoch({ id, lease }: Partition, seen: bigint): Promise<void> {
    const { store, life } = this.#context
    // The next attempt to publish repeats this if it fails.
    const isRaised = await raiseEpoch(store, lease, seen).catch(() => false)
    if (isRaised)
      life.log.warn(
        'the broker has seen newer epochs than the outbox, which was probably restored; continuing with a higher epoch',
        { partition: id, epoch: lease.epoch, seen },
      )
  }

  async #record(partition: Partition, refused: readonly Refusal[]): Promise<void> {
    const context = this.#context
    try {
      await recordRefusals(context, partition, refused)
    } catch (error) {
      if (partition.signal.aborted) return
      context.lastError = error
      partition.pause(context.store.clock.monotonic() + context.access.failed(error))
    }
  }

  /** Pauses the partition. Returns the length of the pause. */
  #pause(partition: Partition, error: unknown, fields: object = {}): number {
    const waitMs = partition.publishing.failed(error, { partition: partition.id, ...fields })
    this.#context.lastError = error
    partition.pause(this.#context.store.clock.monotonic() + waitMs)
    return waitMs
  }

  /** Handles a message without a reply: it may be at fault, or the broker may be unavailable. */
  #suspect(partition: Partition, { row, error }: Refusal, tried: number): 'pause' | 'avoid' | 'count' {
    const { store, counts } = this.#context
    const { silences } = partition
    const verdict = silences.unanswered({ id: row.message_id, tried, relayed: counts.relayed })
    const waitMs = this.#pause(partition, error, { id: row.message_id })
    if (verdict === 'avoid') {
      // Longer than the pause, so that the other messages go first after it.
      const avoidMs = waitMs * (1 + silences.ofSuspect(row.message_id) / 2)
      partition.avoid(row, store.clock.monotonic() + avoidMs)
    }
    return verdict
  }
}
