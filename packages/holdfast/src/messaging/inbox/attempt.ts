import { CONTEXT_HEADER, restoreContext } from '../../core/context/carrier.ts'
import { asApplicationWork, asBackgroundWork } from '../../core/diagnostics/channels.ts'
import { failpoint } from '../../core/diagnostics/failpoint.ts'
import { isHoldfastError } from '../../core/errors/errors.ts'
import { type Alarm, after } from '../../core/time/timer.ts'
import { writeIdempotencyRecords } from '../../primitives/idempotency/record.ts'
import type { Life } from '../../primitives/worker/background.ts'
import type { BegunTransaction, Store } from '../../store/store.ts'
import type { OwnScope } from '../../store/transaction/own-scope.ts'
import { claim } from '../queue/claim.ts'
import type { ResolvedConsumer } from './consumer-options.ts'
import { deleteAttempts } from './crash-records.ts'
import { markOvertaken } from './dead-letter-statements.ts'
import { idempotencyRecordOf } from './handle.ts'
import { HandlerTurns } from './handler-turns.ts'
import type { MessageSource } from './message-source.ts'
import { deleteParked } from './parked-rows.ts'
import { type ReceivedMessage, receive } from './received-message.ts'
import type { Evidence } from './retry-policy.ts'
import { traceHandling } from './trace-handling.ts'
import { pendingRowsOf, type Work } from './work.ts'

/**
 * How often the transaction of a slow handler is pinged. The server's `idle_in_transaction_session_timeout` then
 * ends the transactions of a paused process, but not those of a handler that waits for another service.
 */
const PING_MS = 250

/** Runs the transactions in which a consumer calls its handler. */
export class Attempts {
  readonly #life: Life
  readonly #store: Store
  readonly #options: ResolvedConsumer
  readonly #turns: HandlerTurns
  /** The transactions of running handlers. The value is true after the first interval. */
  readonly #open = new Map<OwnScope, boolean>()
  #pings: Alarm | undefined

  constructor(life: Life, store: Store, options: ResolvedConsumer) {
    this.#life = life
    this.#store = store
    this.#options = options
    this.#turns = new HandlerTurns(life, store)
  }

  close(): void {
    this.#turns.close()
    this.#pings?.cancel()
  }

  /** Handles the messages in one transaction, and returns how many were not duplicates. Fills `evidence`. */
  run(source: MessageSource, works: readonly Work[], evidence: Evidence): Promise<number> {
    const { group, broker } = this.#options
    const messages = works.map((work) => work.message)
    const call = { group, topic: source.topic, messages, broker: broker.name, attempt: works[0]?.attempt }
    const attempt = () => traceHandling(call, () => this.#transaction(source, works, evidence))
    const stored = messages[0]?.headers[CONTEXT_HEADER]
    return asApplicationWork(() => restoreContext(this.#store.context, stored, attempt))
  }

  /** Errors of `afterCommit` hooks are only logged, because the transaction has already committed. */
  async #transaction(source: MessageSource, works: readonly Work[], evidence: Evidence): Promise<number> {
    const { handlerTimeoutMs: timeoutMs, isolation } = this.#options
    const { signal, topic } = source
    let committed: number | undefined
    if (this.#options.forward !== undefined) await this.#forward(works, signal, evidence)
    const turn = this.#turns.enter(signal)
    if (turn !== undefined) await turn
    try {
      return await this.#store.transaction(
        async (tx) => {
          const handled = await this.#handle(tx, source, works, evidence)
          tx.afterCommit(() => {
            committed = handled
          })
          return handled
        },
        { signal, timeoutMs, isolation, application: true },
      )
    } catch (error) {
      if (isHoldfastError(error, 'AFTER_COMMIT_FAILED') && committed !== undefined) {
        this.#life.log.warn('an afterCommit hook failed, but the handler has already committed', {
          topic,
          error,
        })
        return committed
      }
      throw error
    } finally {
      this.#turns.leave()
    }
  }

  async #forward(works: readonly Work[], signal: AbortSignal, evidence: Evidence): Promise<void> {
    const { forward } = this.#options
    try {
      for (const { message } of works) await forward?.(receive(message, this.#options), signal)
    } catch (error) {
      const { isUnavailable } = (error as { details?: { isUnavailable?: boolean } }).details ?? {}
      Object.assign(evidence, { hasBegun: isUnavailable !== true, connection: { lost: undefined } })
      throw error
    }
  }

  async #handle(
    tx: BegunTransaction,
    source: MessageSource,
    works: readonly Work[],
    evidence: Evidence,
  ): Promise<number> {
    const { group } = this.#options
    const { singleWriter } = this.#store.dialect
    const [first] = works as [Work]
    const pending = pendingRowsOf(works)
    Object.assign(evidence, { hasBegun: false, connection: undefined }) // the store may repeat the transaction
    await failpoint('inbox.handle.begun')
    // On SQLite the claim takes the write lock, so that no handler is blamed for the wait.
    if (singleWriter) await claim(tx, pending, source.lease)
    const fresh =
      pending.length === works.length && pending.every((row) => row.hasRandomId)
        ? works
        : await this.#record(tx, source, works)
    await failpoint('inbox.handle.recorded')
    evidence.hasBegun = true
    if (fresh.length > 0) {
      const received = fresh.map(({ message }) => receive(message, this.#options))
      await this.#call(tx, received, first.attempt, evidence)
      if (source.deadKeys.size > 0 || first.retried !== undefined)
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
    works: readonly Work[],
  ): Promise<readonly Work[]> {
    const [{ retried, message }] = works as [Work]
    if (retried !== undefined) return (await retried.claim(tx)) ? works : []
    const { scope, phase } = idempotencyRecordOf(this.#options.group, message)
    const ids = [...new Set(works.map((work) => work.message.id))]
    const unseen = new Set(
      (
        await writeIdempotencyRecords(tx, {
          scope,
          phase,
          ids,
          lease,
          retentionMs: this.#options.retentionMs,
        })
      ).first,
    )
    return works.filter((work) => unseen.delete(work.message.id))
  }

  async #call(
    tx: BegunTransaction,
    messages: readonly ReceivedMessage[],
    attempt: number,
    evidence: Evidence,
  ): Promise<void> {
    const { handler, batchHandler } = this.#options
    const context = { signal: tx.signal, attempt }
    const scope = tx as OwnScope
    this.#open.set(scope, false)
    this.#pings ??= asBackgroundWork(() => this.#pingLater())
    try {
      await (handler === undefined
        ? batchHandler?.(tx, messages, context)
        : handler(tx, messages[0] as ReceivedMessage, context))
    } catch (error) {
      evidence.connection = { lost: await scope.ping() }
      throw error
    } finally {
      this.#open.delete(scope)
    }
  }

  #pingLater(): Alarm {
    return after(this.#life.clock, PING_MS / 2, () => {
      for (const [scope, isDue] of this.#open) {
        this.#open.set(scope, !isDue)
        if (scope.hasEnded) this.#open.delete(scope)
        else if (isDue) void scope.ping()
      }
      this.#pings = this.#open.size > 0 ? this.#pingLater() : undefined
    })
  }
}
