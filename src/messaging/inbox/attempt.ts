import { CONTEXT_HEADER, restoreContext } from '../../core/context/carrier.ts'
import { asApplicationWork } from '../../core/diagnostics/channels.ts'
import { failpoint } from '../../core/diagnostics/failpoint.ts'
import { isHoldfastError } from '../../core/errors/errors.ts'
import type { Evidence } from '../../primitives/callback/blame.ts'
import { PoolTurns } from '../../primitives/callback/pool-turns.ts'
import { runApplicationCode, type Supervisor } from '../../primitives/callback/run-application-code.ts'
import { underLease } from '../../primitives/callback/under-lease.ts'
import type { Life } from '../../primitives/worker/background.ts'
import type { BegunTransaction, Store } from '../../store/store.ts'
import { untilVisible } from '../../store/transaction/citus-visibility.ts'
import { claim } from '../queue/claim.ts'
import { IGNORED, type ResolvedConsumer } from './consumer-options.ts'
import { deleteAttempts } from './crash-records.ts'
import { markOvertaken } from './dead-letter-statements.ts'
import { findRecordId, recordEvents } from './event-records.ts'
import { type Fallback, runOrFallBack } from './fallback.ts'
import { idempotencyRecordOf, identityOf } from './handle.ts'
import { type InFlightMessage, pendingRowsOf } from './in-flight.ts'
import type { MessageSource } from './message-source.ts'
import { deleteParked } from './parked-rows.ts'
import { type ReceivedMessage, receive } from './received-message.ts'
import { traceHandling } from './trace-handling.ts'

type FreshMessage = InFlightMessage & { readonly recordId?: string }

/** Runs the transactions in which a consumer calls its handler. */
export class Attempts {
  readonly #life: Life
  readonly #store: Store
  readonly #options: ResolvedConsumer
  readonly #turns: PoolTurns

  constructor(life: Life, store: Store, options: ResolvedConsumer) {
    this.#life = life
    this.#store = store
    this.#options = options
    this.#turns = new PoolTurns(
      store,
      life.activity('get a connection for a handler', {}, { delaysReady: false }),
    )
  }

  close(): void {
    this.#turns.close()
  }

  /** Handles the messages in one transaction, and returns how many were not duplicates. Fills `evidence`. */
  run(source: MessageSource, works: readonly InFlightMessage[], evidence: Evidence): Promise<number> {
    const { group, broker } = this.#options
    const messages = works.map((work) => work.message)
    const call = { group, topic: source.topic, messages, broker: broker.name, attempt: works[0]?.attempt }
    const transaction = (fallback?: Fallback) => this.#transaction(source, works, evidence, fallback)
    // A handler's error can carry a fallback that finishes its message (see fallback.ts). That works only for
    // a single message, so the messages of a failed batch come here again one by one.
    const attempt = () =>
      traceHandling(call, () => (works.length === 1 ? runOrFallBack(transaction) : transaction()))
    const stored = messages[0]?.headers[CONTEXT_HEADER]
    return asApplicationWork(() => restoreContext(this.#store.context, stored, attempt))
  }

  /** Errors of `afterCommit` hooks are only logged, because the transaction has already committed. */
  async #transaction(
    source: MessageSource,
    works: readonly InFlightMessage[],
    evidence: Evidence,
    fallback: Fallback | undefined,
  ): Promise<number> {
    const { group, handlerTimeoutMs: timeoutMs, isolation } = this.#options
    const { signal, topic } = source
    const key = () => JSON.stringify([group, topic, works[0]?.message.id, works[0]?.attempt])
    const leased = { store: this.#store, lease: source.heldLease, key, evidence }
    let committed: number | undefined
    const visible = untilVisible(this.#store, signal, this.#life.log)
    if (visible !== undefined) await visible
    if (this.#options.forward !== undefined) await this.#forward(works, signal, evidence)
    try {
      return await underLease(leased, () =>
        runApplicationCode({ turns: [this.#turns], signal, timeoutMs, evidence }, ({ limits, call }) =>
          this.#store.transaction(
            async (tx) => {
              const handled = await this.#handle(tx, source, works, evidence, call, fallback)
              tx.afterCommit(() => {
                committed = handled
              })
              return handled
            },
            { ...limits, signal, isolation },
          ),
        ),
      )
    } catch (error) {
      if (isHoldfastError(error, 'AFTER_COMMIT_FAILED') && committed !== undefined) {
        this.#life.log.warn('an afterCommit hook failed, but the handler has already committed', {
          topic,
          error,
        })
        return committed
      }
      // The handler has ended the transaction itself. If it committed the idempotency record, the message
      // counts as handled and gets no dead letter, so log the problem here.
      if (isHoldfastError(error, 'TRANSACTION_ENDED'))
        this.#life.log.error('a handler has ended its own transaction; check its writes', {
          topic,
          id: works[0]?.message.id,
          error,
        })
      throw error
    }
  }

  async #forward(works: readonly InFlightMessage[], signal: AbortSignal, evidence: Evidence): Promise<void> {
    const { forward } = this.#options
    try {
      for (const { message } of works) await forward?.(receive(message, this.#options), signal)
    } catch (error) {
      Object.assign(evidence, { hasBegun: true, connection: { lost: undefined } })
      throw error
    }
  }

  async #handle(
    tx: BegunTransaction,
    source: MessageSource,
    works: readonly InFlightMessage[],
    evidence: Evidence,
    call: Supervisor['call'],
    fallback: Fallback | undefined,
  ): Promise<number> {
    const { group, batchHandler } = this.#options
    const handler = fallback ?? this.#options.handler
    const { singleWriter } = this.#store.dialect
    const [first] = works as [InFlightMessage]
    const pending = pendingRowsOf(works)
    Object.assign(evidence, { hasBegun: false, connection: undefined }) // the store may repeat the transaction
    await failpoint('inbox.handle.begun')
    // On SQLite, claim the messages before the handler runs. That acquires the write lock up front, so a
    // timeout while waiting for the lock is not blamed on the handler.
    if (singleWriter) await claim(tx, pending, source.lease)
    const fresh: readonly FreshMessage[] =
      pending.length === works.length && pending.every((row) => row.hasRandomId)
        ? works
        : await this.#record(tx, source, works)
    await failpoint('inbox.handle.recorded')
    evidence.hasBegun = true
    if (fresh.length > 0) {
      const received = fresh.map(({ message, recordId }) => receive(message, this.#options, recordId))
      const context = { signal: tx.signal, attempt: first.attempt }
      const result = await call([tx], () =>
        handler === undefined
          ? batchHandler?.(tx, received, context)
          : handler(tx, received[0] as ReceivedMessage, context),
      )
      const mayOvertake = result !== IGNORED && this.#options.whileRetrying === 'block'
      if (mayOvertake && (source.deadKeys.size > 0 || first.retried !== undefined))
        await markOvertaken(tx, group, source.deadKeys, fresh)
    }
    await failpoint('inbox.handle.worked')
    if (first.hasRow) await deleteAttempts(tx, idempotencyRecordOf(group, first.message))
    const parked = works.filter((work) => work.isParked).map((work) => work.message.id)
    if (parked.length > 0) await deleteParked(tx, source.parking.place, parked)
    if (!singleWriter) await claim(tx, pending, source.lease)
    return fresh.length
  }

  /**
   * Inserts the idempotency records, and returns the messages that are not duplicates. A concurrent duplicate
   * waits for this transaction, and a process that has lost its lease fails before it does any work.
   */
  async #record(
    tx: BegunTransaction,
    { lease }: MessageSource,
    works: readonly InFlightMessage[],
  ): Promise<readonly FreshMessage[]> {
    const [first] = works as [InFlightMessage]
    const { group, retentionMs } = this.#options
    const consumer = { group, topic: first.message.topic }
    if (first.retried !== undefined) {
      if (!(await first.retried.claim(tx))) return []
      return [{ ...first, recordId: await findRecordId(tx, consumer, identityOf(first.message)) }]
    }
    const events = works.map(({ message }) => identityOf(message))
    const recordIds = await recordEvents(tx, { ...consumer, lease, retentionMs }, events)
    return works.flatMap((work, i) => (recordIds[i] === undefined ? [] : { ...work, recordId: recordIds[i] }))
  }
}
