import { failpoint } from '../../core/diagnostics/failpoint.ts'
import { errorJson, recordError } from '../../core/error-record.ts'
import { HoldfastError, isHoldfastError, mustNotRunAgain } from '../../core/errors/errors.ts'
import { retryHintOf } from '../../core/errors/retry-hint.ts'
import { askedDelayMs } from '../../core/time/backoff.ts'
import { blame, type Evidence, LOSSES_MAX } from '../../primitives/callback/blame.ts'
import type { Activity, Life } from '../../primitives/worker/background.ts'
import type { Store, Transaction } from '../../store/store.ts'
import { silentStoreOf } from '../../store/transaction/unanswered.ts'
import { assertPending, claim } from '../queue/claim.ts'
import { Attempts } from './attempt.ts'
import type { ResolvedConsumer } from './consumer-options.ts'
import { countStart, deleteAttempts, touchSession } from './crash-records.ts'
import { storeDeadLetter } from './dead-letter-statements.ts'
import { idempotencyRecordOf } from './handle.ts'
import { holdLease } from './hold-lease.ts'
import {
  type DeadLetterRetry,
  type Disposition,
  type InFlightMessage,
  pendingRowsOf,
  type Retry,
} from './in-flight.ts'
import type { MessageSource } from './message-source.ts'
import { deleteParked } from './parked-rows.ts'
import { isPermanentlyInvalid } from './schema-rejection.ts'

export interface HandlerTotals {
  handled: number
  /** The number of messages that were skipped because the group had already handled them. */
  duplicates: number
  /** The number of failed attempts that led to a retry. */
  retries: number
  deadLetters: number
}

/** A message becomes a dead letter after it has crashed this many processes, regardless of `maxAttempts`. */
const CRASHES_MAX = 5
/**
 * A message is parked after this many consecutive store failures, so that it cannot block other keys. The
 * failures may affect only one key, for example if the handler uses a second database for that key.
 */
const PARK_FROM_STORE_FAILURES = 3
const BOOKKEEPING = { isolation: 'read-committed', timeoutMs: 5_000, urgent: true } as const

const SEEN_ERRORS_MAX = 100

/**
 * Runs the handler for one message or batch, and decides what follows a failure. Its methods never reject: they
 * return the scheduler's next action.
 */
export class HandlerRunner {
  readonly #life: Life
  readonly #store: Store
  readonly #options: ResolvedConsumer
  readonly #totals: HandlerTotals
  readonly #attempts: Attempts
  /**
   * The handler's entry in the worker's health. It is reported as failing from the first of a series of
   * failed attempts until the next success.
   */
  readonly #handling: Activity
  #failedLast: MessageSource | undefined
  #recoveries = 0
  /** The causes of failure that this process has logged. */
  readonly #seenErrors = new Set<string>()

  constructor(life: Life, store: Store, options: ResolvedConsumer, totals: HandlerTotals) {
    this.#life = life
    this.#store = store
    this.#options = options
    this.#totals = totals
    this.#attempts = new Attempts(life, store, options)
    this.#handling = life.activity('handle messages', {}, { delaysReady: false })
  }

  get isFailing(): boolean {
    return this.#handling.failures > 0
  }

  /**
   * Clears the failures of a subscription that has ended, so that they no longer affect this process's
   * health.
   */
  forget(source: MessageSource): void {
    if (this.#failedLast === source && this.isFailing) this.#handling.ended()
  }

  close(): void {
    this.#attempts.close()
  }

  async run(source: MessageSource, work: InFlightMessage): Promise<Disposition> {
    work.recoveriesBefore = this.#recoveries
    if (work.retried !== undefined) return this.#runRetried(source, work, work.retried)
    if (work.abandoned !== undefined) return this.#storeDeadLetter(source, work, work.abandoned)
    const evidence: Evidence = { hasBegun: false }
    try {
      if (work.redelivered && !work.counted && !(await this.#countStart(source, work)))
        return { kind: 'alone' }
      return await this.#settle([work], await this.#attempts.run(source, [work], evidence))
    } catch (error) {
      return this.#afterFailure(source, work, error, evidence)
    }
  }

  /** Handles all messages in one transaction. If the batch fails, its messages are retried one by one. */
  async runBatch(source: MessageSource, works: readonly InFlightMessage[]): Promise<Disposition> {
    const evidence: Evidence = { hasBegun: false }
    try {
      return await this.#settle(works, await this.#attempts.run(source, works, evidence))
    } catch (error) {
      if (source.signal.aborted) return { kind: 'dropped' }
      const fields = { topic: source.topic, messages: works.length, firstId: works[0]?.message.id, error }
      const level = evidence.hasBegun && this.#isNewError('batch', error) ? 'warn' : 'debug'
      this.#life.log[level]('a batch failed; retrying its messages one by one', {
        ...fields,
        isRetried: true,
      })
      // A failed batch does not use up an attempt. Setting `counted` keeps these messages out of further
      // batches.
      for (const work of works) work.counted = true
      if (mustNotRunAgain(error)) for (const work of works) work.abandoned = error
      // Check whether the messages are still pending. They may already be finished, if the reply to COMMIT
      // was lost or another process has taken over the partition. Their handler must then not run again.
      return (await this.#probe(source, works[0] as InFlightMessage)) === 'lost'
        ? { kind: 'dropped' }
        : { kind: 'singly' }
    }
  }

  async #settle(works: readonly InFlightMessage[], handled: number): Promise<Disposition> {
    this.#count(works, handled)
    await failpoint('inbox.consume.committed')
    for (const work of works) work.delivery.ack()
    await failpoint('inbox.consume.acked')
    return { kind: 'settled' }
  }

  #count(works: readonly InFlightMessage[], handled: number): void {
    this.#totals.handled += handled
    this.#totals.duplicates += works.length - handled
    if (!this.isFailing) return
    this.#recoveries += 1
    this.#handling.succeeded()
  }

  /**
   * Records the start of a message that may have caused a crash. Returns false if the message must run alone.
   * See crash-records.ts.
   * @throws MESSAGE_INVALID if the message has caused too many crashes
   */
  async #countStart({ signal }: MessageSource, work: InFlightMessage): Promise<boolean> {
    const record = idempotencyRecordOf(this.#options.group, work.message)
    const starts = await this.#store.transaction((tx) => countStart(tx, record, work.alone), { signal })
    work.hasRow = true
    if (starts === undefined) return false
    const crashes = Math.max(0, starts - 2)
    work.counted = true
    work.attempt += crashes
    await failpoint('inbox.consume.counted')
    if (crashes === 0 || (crashes < CRASHES_MAX && work.attempt <= this.#options.retry.maxAttempts))
      return true
    work.attempt -= 1
    const reason = `the process died ${crashes} times while it was handling only this message`
    throw new HoldfastError('MESSAGE_INVALID', { reason })
  }

  async #afterFailure(
    source: MessageSource,
    work: InFlightMessage,
    error: unknown,
    evidence: Evidence,
  ): Promise<Disposition> {
    const { retry, whileRetrying } = this.#options
    const isInvalid = (isPermanentlyInvalid(error) || mustNotRunAgain(error)) && !source.signal.aborted
    // The handler must not run again, even if the dead letter cannot be stored now.
    if (mustNotRunAgain(error)) work.abandoned = error
    const cause = isInvalid ? 'callback' : await this.#findCause(source, work, error, evidence)
    if (cause === 'lost') return { kind: 'dropped' }
    if (cause === 'store') return this.#wait(source, work, error)
    const kind = whileRetrying === 'skip' ? 'aside' : 'wait'
    // Park the message, because the deploy that adds the handler may take a while. In memory, it would use up
    // the prefetch, and operators could not see its error.
    if (isHoldfastError(error, 'HANDLER_MISSING'))
      return { ...this.#wait(source, work, error), kind, isShortOutage: false }
    if (isInvalid || this.#isFinal(work, error)) return this.#storeDeadLetter(source, work, error)
    if (retryHintOf(error) === 'unavailable') {
      const wait = this.#wait(source, work, error)
      return kind === 'wait' ? wait : { ...wait, kind, isShortOutage: false }
    }
    if (work.attempt >= retry.maxAttempts) return this.#storeDeadLetter(source, work, error)
    const waitMs = Math.max(this.#life.pauseMs(work.attempt, retry), askedDelayMs(error))
    this.#report(source, work, error, this.#isNewError('message', error))
    this.#totals.retries += 1
    Object.assign(work, {
      attempt: work.attempt + 1,
      error: errorJson(error),
      storeFailures: 0,
      counted: true,
    })
    return { kind, waitMs, isShortOutage: false }
  }

  /**
   * Only the error itself or `retry.isFinal` can make a failure final. In a job, some of Holdfast's error
   * codes, such as CONFIG_INVALID, are final too. Here they are retried, because a deploy may fix them, and a
   * message that becomes a dead letter loses its place in its key's order.
   */
  #isFinal(work: InFlightMessage, error: unknown): boolean {
    try {
      return retryHintOf(error) === 'final' || this.#options.retry.isFinal?.(error) === true
    } catch (second) {
      this.#life.log.error('retry.isFinal threw an error; retrying the message', {
        ...logFieldsOf(work),
        error: second,
        isRetried: true,
      })
      return false
    }
  }

  /**
   * Determines what caused a failure. Only the cause `callback`, meaning the handler or its message, counts
   * towards `maxAttempts`.
   */
  async #findCause(
    source: MessageSource,
    work: InFlightMessage,
    error: unknown,
    evidence: Evidence,
  ): Promise<'callback' | 'store' | 'lost'> {
    const probed = await this.#probe(source, work)
    const wentSilent = evidence.hasBegun && silentStoreOf(error) === this.#store
    const blamed = wentSilent ? 'connection' : blame(error, evidence)
    const cause = probed === 'working' ? blamed : probed
    work.losses = cause === 'connection' ? work.losses + 1 : 0
    if (cause !== 'connection') return cause
    return work.losses >= LOSSES_MAX ? 'callback' : 'store'
  }

  /**
   * Finds out whether the store accepts a write, and whether the message still belongs to this subscription. Ends
   * the subscription if it does not. Also records that the attempt has ended without a crash.
   */
  async #probe(source: MessageSource, work: InFlightMessage): Promise<'working' | 'store' | 'lost'> {
    const { lease, signal } = source
    const record = idempotencyRecordOf(this.#options.group, work.message)
    const check = async (tx: Transaction): Promise<void> => {
      await holdLease(tx, lease)
      for (const row of pendingRowsOf([work])) await assertPending(tx, row, lease)
      await touchSession(tx, lease)
    }
    try {
      if (work.hasRow) await this.#store.transaction((tx) => deleteAttempts(tx, record), BOOKKEEPING)
      Object.assign(work, { hasRow: false, alone: false })
      await this.#store.transaction(check, { ...BOOKKEEPING, signal })
      return 'working'
    } catch (error) {
      if (signal.aborted) return 'lost'
      if (!isHoldfastError(error, 'STALE_EPOCH')) return 'store'
      source.lose(error)
      return 'lost'
    }
  }

  /**
   * Schedules a retry that does not count towards `maxAttempts`. Used while the store or a service is down,
   * or until a deploy adds the handler.
   */
  #wait(source: MessageSource, work: InFlightMessage, error: unknown): Retry {
    const { retry } = this.#options
    work.storeFailures += 1
    work.error = errorJson(error)
    this.#report(source, work, error)
    const askedMs = askedDelayMs(error)
    return {
      kind: 'wait',
      waitMs: Math.max(this.#life.pauseMs(work.storeFailures, retry), askedMs),
      isShortOutage: work.storeFailures < PARK_FROM_STORE_FAILURES && askedMs === 0,
    }
  }

  /**
   * Reports a failed attempt. The first of a series of failures is logged as a warning, and sets the
   * consumer's state to `waiting` until the next success. Attempts run concurrently, so one that began before
   * that success can fail after it. Such a failure does not start a new series. An error that `isNew` is always
   * a warning, so that one failing message cannot hide another bug.
   */
  #report(source: MessageSource, work: InFlightMessage, error: unknown, isNew = false): void {
    const isOutdated = work.recoveriesBefore < this.#recoveries
    if (!isOutdated) this.#failedLast = source
    if (this.isFailing || isOutdated)
      this.#life.log[isNew ? 'warn' : 'debug']('another attempt failed; retrying', {
        ...logFieldsOf(work),
        error,
        isRetried: true,
      })
    else this.#handling.failed(error, logFieldsOf(work), isNew)
  }

  /** True the first time that a batch, or a single message, fails with this cause. */
  #isNewError(unit: 'batch' | 'message', error: unknown): boolean {
    const key = `${unit} ${recordError(error).group}`
    if (this.#seenErrors.has(key) || this.#seenErrors.size >= SEEN_ERRORS_MAX) return false
    this.#seenErrors.add(key)
    return true
  }

  /** Stores the message as a dead letter. If that fails, the message is handled again after a pause. */
  async #storeDeadLetter(source: MessageSource, work: InFlightMessage, error: unknown): Promise<Disposition> {
    const { group } = this.#options
    const { lease, partition, signal, parking, deadKeys } = source
    const { message, attempt: attempts } = work
    try {
      const store = async (tx: Transaction): Promise<boolean> => {
        if (work.hasRow) await deleteAttempts(tx, idempotencyRecordOf(group, message))
        if (work.isParked) await deleteParked(tx, parking.place, [message.id])
        await claim(tx, pendingRowsOf([work]), lease)
        return storeDeadLetter(tx, message, { ...this.#options, lease, partition, attempts, error })
      }
      if (await this.#store.transaction(store, { isolation: 'read-committed', signal })) {
        this.#totals.deadLetters += 1
        if (message.key !== null) deadKeys.add(message.key)
        const fields = { ...logFieldsOf(work), error }
        this.#life.log.error(
          'a message became a dead letter; fix the cause, then run "holdfast dead-letters retry"',
          fields,
        )
      }
      if (this.isFailing) this.#handling.ended()
      await failpoint('inbox.consume.dead-lettered')
      work.delivery.ack()
      return { kind: 'settled' }
    } catch (second) {
      return (await this.#probe(source, work)) === 'lost'
        ? { kind: 'dropped' }
        : this.#wait(source, work, second)
    }
  }

  /** Makes one attempt to handle a dead letter whose retry was requested. */
  async #runRetried(
    source: MessageSource,
    work: InFlightMessage,
    retried: DeadLetterRetry,
  ): Promise<Disposition> {
    const { log } = this.#life
    const evidence: Evidence = { hasBegun: false }
    try {
      if (!(await retried.begin())) return { kind: 'settled' }
      await failpoint('inbox.retry.begun')
      this.#count([work], await this.#attempts.run(source, [work], evidence))
      await failpoint('inbox.retry.committed')
    } catch (error) {
      // A lost connection counts as a failure here, because repeated losses are not tracked across retries of
      // a dead letter.
      const isInterrupted =
        (await this.#probe(source, work)) !== 'working' ||
        blame(error, evidence) === 'store' ||
        retryHintOf(error) === 'unavailable'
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
          isRetried: true,
        })
      })
    } finally {
      retried.ended()
    }
    return { kind: 'settled' }
  }
}

function logFieldsOf({ message, attempt }: InFlightMessage): { topic: string; id: string; attempt: number } {
  return { topic: message.topic, id: message.id, attempt }
}
