import { CONTEXT_HEADER, restoreContext } from '../../core/context/carrier.ts'
import { asApplicationWork } from '../../core/diagnostics/channels.ts'
import { failpoint } from '../../core/diagnostics/failpoint.ts'
import { HoldfastError, isHoldfastError } from '../../core/errors/errors.ts'
import type { Life } from '../../primitives/worker/background.ts'
import type { PrioritySemaphore } from '../../store/priority-semaphore.ts'
import type { OwnTransaction, Store } from '../../store/store.ts'
import { runSteps } from '../../store/transaction/steps.ts'
import { describeError } from '../dead-letters/insert-dead-letter.ts'
import type { ResolvedConsumer } from './consumer-options.ts'
import { countAttempt, deleteAttempts } from './crash-records.ts'
import { storeDeadLetter } from './dead-letter-statements.ts'
import { type Handled, handleBatch, handleMessage, type InboxRules, idempotencyRecordOf } from './handle.ts'
import { handlerTurns, waitForTurn } from './handler-turns.ts'
import type { MessageSource } from './message-source.ts'
import { deleteParked } from './parked-rows.ts'
import { decideHandlerRetry, type HandlerRetryDecision, isStoreFailure } from './retry-policy.ts'
import { traceHandling } from './trace-handling.ts'
import type { DeadLetterRetry, Disposition, Work } from './work.ts'

export interface HandlerTotals {
  handled: number
  /** The number of messages that were skipped because the group had already handled them. */
  duplicates: number
  /** The number of failed attempts that led to a retry. */
  retries: number
  deadLetters: number
}

/**
 * Runs the handler for one message or batch in a transaction. Its methods never reject: they return the
 * scheduler's next action.
 */
export class HandlerRunner {
  readonly #life: Life
  readonly #store: Store
  readonly #rules: InboxRules
  readonly #options: ResolvedConsumer
  readonly #totals: HandlerTotals
  readonly #turns: PrioritySemaphore

  constructor(life: Life, store: Store, rules: InboxRules, options: ResolvedConsumer, totals: HandlerTotals) {
    this.#life = life
    this.#store = store
    this.#rules = rules
    this.#options = options
    this.#totals = totals
    this.#turns = handlerTurns(store)
  }

  async run(source: MessageSource, work: Work): Promise<Disposition> {
    if (work.retried !== undefined) return this.#runRetried(source, work, work.retried)
    try {
      if (!(await this.#count(source, work))) return { kind: 'alone' }
      if (work.attempt > this.#maxAttempts(work)) {
        throw new HoldfastError('MESSAGE_INVALID', {
          reason: `the process ended ${work.attempt} times while it was handling this message`,
        })
      }
      if (work.fault !== undefined) throw new HoldfastError('MESSAGE_INVALID', { reason: work.fault })
      const handled = await this.#attempt(source, [work], async (tx) => {
        const result = await this.#handle(tx, source, work)
        if (work.hasRow) await deleteAttempts(tx, idempotencyRecordOf(this.#options.group, work.message))
        if (work.isParked) await deleteParked(tx, source.parking.place, [work.message.id])
        return result
      })
      this.#add(handled)
      await failpoint('inbox.consume.committed')
      work.delivery.ack()
      await failpoint('inbox.consume.acked')
      return { kind: 'settled' }
    } catch (error) {
      return this.#afterFailure(source, work, error)
    }
  }

  /** Handles all messages in one transaction. If the batch fails, its messages are retried one by one. */
  async runBatch(source: MessageSource, works: readonly Work[]): Promise<Disposition> {
    const { group, batchHandler } = this.#options
    try {
      const handled = await this.#attempt(source, works, async (tx) => {
        const count = await handleBatch(
          tx,
          works.map((work) => work.message),
          async (messages) => {
            try {
              await batchHandler?.(tx, messages, { signal: tx.signal, attempt: 1 })
            } catch (error) {
              throw wrapHandlerError(error)
            }
          },
          this.#rules,
          { group, lease: source.lease },
        )
        const parked = works.filter((work) => work.isParked).map((work) => work.message.id)
        if (parked.length > 0) await deleteParked(tx, source.parking.place, parked)
        return count
      })
      this.#totals.handled += handled
      this.#totals.duplicates += works.length - handled
      await failpoint('inbox.consume.committed')
      for (const work of works) work.delivery.ack()
      await failpoint('inbox.consume.acked')
      return { kind: 'settled' }
    } catch (error) {
      if (source.signal.aborted) return { kind: 'dropped' }
      if (isStale(error)) {
        source.lose(error)
        return { kind: 'dropped' }
      }
      this.#life.log.warn('a batch failed; retrying its messages one by one', {
        topic: source.topic,
        messages: works.length,
        firstId: works[0]?.message.id,
        error,
      })
      // A failed batch does not use up an attempt. Setting `counted` keeps these messages out of further
      // batches.
      for (const work of works) work.counted = true
      return { kind: 'singly' }
    }
  }

  async #handle(tx: OwnTransaction, source: MessageSource, work: Work): Promise<Handled<unknown>> {
    const { group, handler, batchHandler } = this.#options
    const context = { signal: tx.signal, attempt: work.attempt }
    const steps = handleMessage(
      tx,
      work.message,
      async (message) => {
        try {
          if (handler !== undefined) await handler(tx, message, context)
          else await batchHandler?.(tx, [message], context)
        } catch (error) {
          throw wrapHandlerError(error)
        }
      },
      this.#rules,
      { group, lease: source.lease, isRetried: work.retried !== undefined },
    )
    return runSteps(steps)
  }

  /**
   * Runs a transaction of the store. Errors of `afterCommit` hooks are only logged, because the transaction
   * has already committed.
   */
  async #transaction<T>(
    source: MessageSource,
    run: (tx: OwnTransaction) => Promise<T>,
    application = false,
  ): Promise<T> {
    const { handlerTimeoutMs, isolation } = this.#options
    let committed: { readonly result: T } | undefined
    const leave = this.#turns.tryEnter() ?? (await waitForTurn(this.#turns, source.signal))
    try {
      const result = await this.#store.transaction(
        async (tx) => {
          const result = await run(tx)
          tx.afterCommit(() => {
            committed = { result }
          })
          return result
        },
        {
          signal: source.signal,
          timeoutMs: handlerTimeoutMs,
          application,
          ...(isolation === undefined ? {} : { isolation }),
        },
      )
      if (source.handling.failures > 0) source.handling.succeeded()
      return result
    } catch (error) {
      if (committed === undefined) throw error
      this.#life.log.warn('an afterCommit hook failed, but the handler has already committed', {
        topic: source.topic,
        error,
      })
      return committed.result
    } finally {
      leave()
    }
  }

  /**
   * Counts the attempt in the store if the message is retried or redelivered. Returns false if the message
   * must run alone because it may have caused a crash. See crash-records.ts.
   */
  async #count(source: MessageSource, work: Work): Promise<boolean> {
    if (work.counted || (work.attempt === 1 && !work.redelivered)) return true
    const record = idempotencyRecordOf(this.#options.group, work.message)
    const recount = work.alone || work.attempt > 1
    const attempts = await this.#transaction(source, (tx) =>
      countAttempt(tx, { record, first: work.attempt, recount }),
    )
    work.hasRow = true
    if (attempts === undefined) return false
    work.counted = true
    work.attempt = Math.max(work.attempt, attempts)
    await failpoint('inbox.consume.counted')
    return true
  }

  async #afterFailure(source: MessageSource, work: Work, error: unknown): Promise<Disposition> {
    if (source.signal.aborted) return { kind: 'dropped' }
    const { retry } = this.#options
    const step = this.#stepAfter(work, error)
    switch (step.kind) {
      case 'lost':
        source.lose(error)
        return { kind: 'dropped' }
      case 'dead-letter':
        return this.#storeDeadLetter(source, work, error)
      case 'store-failed':
        source.handling.failed(error, logFieldsOf(work))
        return { kind: 'wait', waitMs: this.#life.pauseMs(step.failures, retry) }
      case 'retry': {
        const waitMs = this.#life.pauseMs(step.failures, retry)
        this.#life.log.warn('a handler failed; the message is retried', {
          ...logFieldsOf(work),
          maxAttempts: this.#maxAttempts(work),
          waitMs: Math.round(waitMs),
          error,
        })
        this.#totals.retries += 1
        work.attempt += 1
        work.error = describeError(error).reason
        work.counted = false
        const skip = this.#rules.topics.get(work.message.topic)?.onFailure === 'skip'
        return { kind: skip ? 'aside' : 'wait', waitMs }
      }
    }
  }

  #maxAttempts({ message }: Work): number {
    return this.#rules.topics.get(message.topic)?.maxAttempts ?? this.#options.retry.maxAttempts
  }

  #stepAfter(work: Work, error: unknown): HandlerRetryDecision {
    work.storeFailures = isStoreFailure(error) ? work.storeFailures + 1 : 0
    const { attempt, storeFailures } = work
    return decideHandlerRetry({ error, attempt, storeFailures }, this.#maxAttempts(work))
  }

  /** Stores the message as a dead letter. If that fails, the message is handled again after a pause. */
  async #storeDeadLetter(source: MessageSource, work: Work, error: unknown): Promise<Disposition> {
    const { group, broker, retry } = this.#options
    const { log } = this.#life
    try {
      const isStored = await this.#transaction(source, async (tx) => {
        if (work.hasRow) await deleteAttempts(tx, idempotencyRecordOf(group, work.message))
        if (work.isParked) await deleteParked(tx, source.parking.place, [work.message.id])
        return storeDeadLetter(tx, work.message, {
          group,
          lease: source.lease,
          partitions: broker.partitions,
          attempts: Math.min(work.attempt, this.#maxAttempts(work)),
          error,
        })
      })
      if (isStored) this.#totals.deadLetters += 1
      log.error('a message became a dead letter; fix the cause, then run "holdfast dead-letters retry"', {
        ...logFieldsOf(work),
        error,
      })
      await failpoint('inbox.consume.dead-lettered')
      work.delivery.ack()
      return { kind: 'settled' }
    } catch (second) {
      if (source.signal.aborted) return { kind: 'dropped' }
      const step = this.#stepAfter(work, second)
      if (step.kind === 'lost') {
        source.lose(second)
        return { kind: 'dropped' }
      }
      log.error('could not store a dead letter; the message will be retried', {
        ...logFieldsOf(work),
        error: second,
        handlerError: error,
      })
      const failures = step.kind === 'dead-letter' ? this.#maxAttempts(work) : step.failures
      return { kind: 'wait', waitMs: this.#life.pauseMs(failures, retry) }
    }
  }

  /** Makes one attempt to handle a dead letter whose retry was requested. */
  async #runRetried(source: MessageSource, work: Work, retried: DeadLetterRetry): Promise<Disposition> {
    const { log } = this.#life
    try {
      if (!(await retried.begin())) return { kind: 'settled' }
      await failpoint('inbox.retry.begun')
      const handled = await this.#attempt(source, [work], async (tx) => {
        if (!(await retried.claim(tx))) return { kind: 'duplicate' } as const
        return this.#handle(tx, source, work)
      })
      this.#add(handled)
      await failpoint('inbox.retry.committed')
    } catch (error) {
      const isInterrupted = source.signal.aborted || isStoreFailure(error) || isStale(error)
      log.warn(
        isInterrupted
          ? 'the retry of a dead letter was interrupted and will be repeated'
          : 'the retry of a dead letter failed; it stays a dead letter',
        { ...logFieldsOf(work), error },
      )
      await (isInterrupted ? retried.interrupted() : retried.failed(error)).catch((second: unknown) => {
        log.error('could not record the failed retry of a dead letter; request the retry again', {
          ...logFieldsOf(work),
          error: second,
        })
      })
    } finally {
      retried.ended()
    }
    return { kind: 'settled' }
  }

  #attempt<T extends Handled<unknown> | number>(
    source: MessageSource,
    works: readonly Work[],
    run: (tx: OwnTransaction) => Promise<T>,
  ): Promise<T> {
    const { group, broker } = this.#options
    const messages = works.map((work) => work.message)
    const call = { group, topic: source.topic, messages, broker: broker.name, attempt: works[0]?.attempt }
    const attempt = () => traceHandling(call, () => this.#transaction(source, run, true))
    const stored = messages[0]?.headers[CONTEXT_HEADER]
    return asApplicationWork(() => restoreContext(this.#store.context, stored, attempt))
  }

  #add({ kind }: Handled<unknown>): void {
    if (kind === 'handled') this.#totals.handled += 1
    else this.#totals.duplicates += 1
  }
}

function logFieldsOf({ message, attempt }: Work): { topic: string; id: string; attempt: number } {
  return { topic: message.topic, id: message.id, attempt }
}

function isStale(error: unknown): boolean {
  return isHoldfastError(error, 'STALE_EPOCH')
}

/**
 * Wraps a STALE_EPOCH error from the handler, so that the consumer does not assume that it has lost its
 * partition. Such an error is about one of the application's own leases.
 */
function wrapHandlerError(error: unknown): unknown {
  return isStale(error) ? new Error((error as Error).message, { cause: error }) : error
}
