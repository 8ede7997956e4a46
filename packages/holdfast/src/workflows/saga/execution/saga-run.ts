/**
 * A `SagaRun` represents a saga from the moment a runner loads it until it leaves the runner's memory. A saga
 * can last for months and outlive many processes, so it usually has several runs. Each run executes the code
 * from the start and replays the calls that the journal has recorded.
 *
 * States:
 * - active: at least one call is working. The run counts towards the runner's `concurrency`.
 * - idle: all calls are waiting. A timer or an event makes the run active again. If that does not happen
 *   within `parkDelayMs`, the saga is parked.
 * - yielding: the runner is releasing the partition. Active calls finish, no new call begins, and then the
 *   saga is parked.
 * - over: the final state, after a call of `end`, `park`, `stuck` or `lose`.
 *
 * Invariants:
 * - `put` only queues a write. Callers await `durable` before they start an effect.
 * - `end`, `park` and `stuck` write the saga's row before the run leaves memory. `lose` cannot write, so the
 *   runner's periodic cleanup (see loader.ts) or the partition's next holder releases the row.
 * - Once the run has ended, its calls never settle, and the suspended code is garbage-collected. Throwing
 *   would be wrong: the saga's code could catch the error and take a path that no replay takes.
 *
 * See also recorded-calls.ts (the rows), active-calls.ts (waits) and cancellation.ts (deadline and pivot).
 */

import { restoreContext } from '../../../core/context/carrier.ts'
import { asApplicationWork } from '../../../core/diagnostics/channels.ts'
import type { Log } from '../../../core/diagnostics/log.ts'
import { HoldfastError } from '../../../core/errors/errors.ts'
import { backoffMs } from '../../../core/time/backoff.ts'
import type { Store } from '../../../store/store.ts'
import { abandonAttempt, keepAttempt } from '../attempts/late-attempts.ts'
import type { AttemptPhase } from '../attempts/single-attempt.ts'
import { describeThrown, type ErrorRecord } from '../journal/describe-thrown.ts'
import type { Journal, NamedStatements } from '../journal/journal.ts'
import {
  AheadOfStore,
  AlreadyStarted,
  type JournalWriter,
  type PendingWrites,
  WriteOutcomeUnknown,
} from '../journal/journal.ts'
import type { Guard } from '../journal/journal-statements.ts'
import { markUnknown } from '../journal/journal-statements.ts'
import type { SagaEnd, SagaState } from '../journal/rows.ts'
import { type CallRow, type SagaChange, type SagaRow, STAGE, sagaIdentity } from '../journal/rows.ts'
import type { Signal } from '../journal/signals.ts'
import { ActiveCalls, never } from './active-calls.ts'
import type { Barriers } from './barriers.ts'
import { Cancellation, type CompensationCause } from './cancellation.ts'
import { Mailbox } from './mailbox.ts'
import { RecordedCalls } from './recorded-calls.ts'
import type { Reversal } from './reversal.ts'

/** The content of the `reason` column of a stuck saga. Operator commands read it. */
export interface StuckReason extends ErrorRecord {
  /** The position of the failed call. Undefined if the saga is not stuck on a particular call. */
  readonly position?: string
  readonly phase?: AttemptPhase
}

/** The services, settings and callbacks that a runner provides to a `SagaRun`. */
export interface RunEnvironment {
  readonly store: Store
  readonly journal: Journal
  readonly guard: Guard
  readonly barriers: Barriers
  readonly log: Log
  readonly parkDelayMs: number
  readonly abandonTimeoutMs: number
  /** Parks the saga after each call, so that the code is replayed each time. For tests. */
  readonly alwaysReplay: boolean
  /** If true, the run only checks that the code matches the journal. It runs no steps and writes nothing. */
  readonly dry: boolean
  /** Returns the current time on the store's clock. */
  nowMs(): number
  /** Raises the partition's epoch to a value greater than `above`, if this runner still holds the lease. */
  raiseEpoch(above: bigint): Promise<void>
  /** Called when the saga has left memory. The saga has not necessarily ended: it can resume later. */
  onOver(run: SagaRun, ended: SagaEnd | undefined): void
  /** Called if the saga leaves memory without a successful write. Its row might still need to be released. */
  onDropped(): void
  /** Called when all calls of the run start waiting, and again when a call becomes active. */
  onIdle(run: SagaRun, idle: boolean): void
  /** Returns extra statements for the transaction that parks the saga, ends it, or marks it as stuck. */
  statementsOnLeaving(run: SagaRun, state: SagaState): NamedStatements
}

export class SagaRun {
  readonly row: SagaRow
  readonly env: RunEnvironment
  /** Identifies the saga to participants. */
  readonly identity: string
  readonly mailbox: Mailbox
  /** Maps the position of each call to its compensation and confirmation. */
  readonly reversals = new Map<string, Reversal>()
  /** The compensations that this run has started, by position. */
  readonly compensations = new Map<string, Promise<boolean>>()
  readonly calls: RecordedCalls
  readonly cancellation: Cancellation
  /** Attempts whose result is not durable yet, by position. */
  readonly #attempts = new Map<string, Promise<unknown>>()
  readonly writer: JournalWriter
  readonly #activity: ActiveCalls
  #hasProgress: boolean
  #over = false
  #yielding = false
  #parkTimer: NodeJS.Timeout | undefined
  /** Counts wake-ups, so that a call can detect an event that arrived while it was reading from the store. */
  wakeCount = 0
  /** The first mismatch between the code and the journal. `checkUpgrade` reports it. */
  changed: HoldfastError<'SAGA_CHANGED'> | undefined

  constructor(
    row: SagaRow,
    env: RunEnvironment,
    found: { readonly calls: readonly CallRow[]; readonly signals: readonly Signal[] },
  ) {
    this.row = row
    this.env = env
    this.identity = sagaIdentity(row.id, row.incarnation)
    this.writer = env.journal.writer({
      guard: env.guard,
      id: row.id,
      name: row.name,
      incarnation: row.incarnation,
    })
    this.calls = new RecordedCalls(found.calls)
    this.cancellation = new Cancellation(row.id, this.calls)
    this.#hasProgress = row.crashes === 0
    this.mailbox = new Mailbox(found.signals, found.calls)
    this.#activity = new ActiveCalls({
      nowMs: () => env.nowMs(),
      onQuiet: () => this.#onQuiet(),
      onBusy: () => this.#setIdle(false),
    })
  }

  get id(): string {
    return this.row.id
  }

  get over(): boolean {
    return this.#over
  }

  get idle(): boolean {
    return this.#activity.idle
  }

  // --- journal writes and replay ---------------------------------------------------------------------------

  /**
   * Checks that a finished branch has replayed all its recorded calls. If the code skipped a call, marks the
   * saga as stuck and returns false.
   */
  checkReplayed(path: string): boolean {
    const skipped = this.calls.firstUnreplayed(path)
    if (skipped === undefined) return true
    this.codeChanged(
      new HoldfastError('SAGA_CHANGED', {
        sagaId: this.id,
        place: path === '' ? 'the end of the code' : `the end of branch "${path.slice(0, -1)}"`,
        recorded: `${skipped.kind} "${skipped.step}"`,
        called: 'no such call',
      }),
    )
    return false
  }

  /** Writes the row with the next commit. */
  put(row: CallRow): CallRow {
    this.calls.set(row)
    const writes = this.writer.pending()
    writes.calls.set(row.position, row)
    if (row.stage === STAGE.begun) return row
    this.#noteProgress(writes)
    if (this.#attempts.has(row.position))
      writes.durable.then(
        () => this.#attempts.delete(row.position),
        () => {},
      )
    return row
  }

  /** Like `put`, but does not write the row, because the step's own transaction has already committed it. */
  adopt(row: CallRow): CallRow {
    this.calls.set(row)
    this.writer.wrote(row, [])
    this.#attempts.delete(row.position)
    this.#noteProgress()
    return row
  }

  #noteProgress(writes?: PendingWrites): void {
    if (this.env.alwaysReplay) this.#yielding = true
    if (this.#hasProgress) return
    this.#hasProgress = true
    const pending = writes ?? this.writer.pending()
    pending.change ??= this.#change({}) // any change of the saga's row resets its crash count
  }

  /** Adds a statement to the transaction that commits the pending rows. */
  addStatement(work: PendingWrites['statements'][number]): void {
    this.writer.pending().statements.push(work)
  }

  startWith(start: NonNullable<PendingWrites['start']>): Promise<void> {
    const writes = this.writer.pending()
    writes.start = start
    return writes.durable
  }

  /** Resolves when all queued writes are durable. Never settles if the run has ended. */
  async durable(): Promise<void> {
    try {
      await this.writer.durable()
    } catch (error) {
      this.#onRejected(error)
    }
    if (this.#over) await never()
  }

  /**
   * Retries an internal statement until it succeeds or the run has ended. Its errors must not reach the
   * saga's code, which would mistake them for the failure of a step.
   */
  async retryStatement<T>(description: string, work: () => Promise<T>): Promise<T> {
    const { log, store } = this.env
    for (let failures = 1; !this.#over; failures++) {
      try {
        const value = await work()
        if (!this.#over) return value
      } catch (error) {
        log.warn(`could not ${description}; retrying`, { saga: this.id, error })
        await store.clock.sleep(backoffMs(failures, { initialDelayMs: 20, maxDelayMs: 1_000 }, store.clock))
      }
    }
    return never()
  }

  get author() {
    return this.writer.author
  }

  #change(change: Partial<SagaChange>): SagaChange {
    const state: SagaState = this.calls.compensationDecision === undefined ? 'running' : 'compensating'
    return { state, held: true, dueAtMs: null, endedAtMs: null, output: null, reason: null, ...change }
  }

  // --- active and waiting calls ----------------------------------------------------------------------------

  enter(): void {
    this.#activity.enter()
  }

  leave(): void {
    this.#activity.leave()
  }

  /**
   * Waits until `untilMs` or until an event arrives. The saga may be parked during the wait.
   * @throws the signal's reason if the signal aborts
   */
  async wait(untilMs: number | undefined, description: string, signal: AbortSignal): Promise<void> {
    if (this.#over) return never()
    try {
      await this.#activity.wait(untilMs, description, signal)
    } catch (error) {
      if (this.#over) return never()
      throw error
    }
    if (this.#over) return never()
  }

  /** Awaits other calls of the saga. The caller is not active during the wait, so the saga may be parked. */
  async pause<T>(others: Promise<T>): Promise<T> {
    this.leave()
    try {
      return await others
    } finally {
      this.enter()
    }
  }

  /** True if the saga has an active or waiting call besides the current call. */
  get hasOtherCalls(): boolean {
    return this.#activity.hasOthers
  }

  /** Resolves when only the current call is active. */
  quiet(): Promise<void> {
    return this.#activity.quiet()
  }

  /** Remembers a running attempt, so that this process can reuse its result if it must reload the saga. */
  trackAttempt(position: string, attempt: Promise<unknown>): void {
    this.#attempts.set(position, attempt)
    attempt.catch(() => {
      if (this.#attempts.get(position) === attempt) this.#attempts.delete(position)
    })
  }

  /** Tracks an attempt that ignores its abort signal. If it ends late, the step is compensated again. */
  abandon(position: string, running: Promise<unknown>): void {
    this.env.log.warn('an attempt of a step ignores its abort signal and is still running', {
      saga: this.id,
      step: this.calls.get(position)?.step,
    })
    abandonAttempt(this.row.incarnation, position, running)
  }

  #onQuiet(): void {
    if (this.#yielding) {
      void this.park(this.env.nowMs())
      return
    }
    const activity = this.#activity
    if (!activity.isWaiting) return // the code awaits a promise that is not a saga call
    activity.becomeIdle()
    this.#setIdle(true)
    const { parkDelayMs } = this.env
    const { dueMs } = activity
    if (dueMs !== undefined && dueMs - this.env.nowMs() <= parkDelayMs) return
    this.#parkTimer = setTimeout(() => {
      if (activity.idle && !this.#over) void this.park(dueMs)
    }, parkDelayMs)
  }

  #setIdle(idle: boolean): void {
    clearTimeout(this.#parkTimer)
    this.env.onIdle(this, idle)
  }

  /** Asks the saga to stop. The saga is parked before its next call begins. */
  yield(): void {
    this.#yielding = true
    if (this.idle && !this.#over) void this.park(this.env.nowMs())
  }

  /**
   * Resolves if a new call is allowed to begin. Never settles if the run has ended, if the saga is about to
   * be parked, or in a dry run.
   */
  async mayBegin(): Promise<void> {
    if (this.#over || this.env.dry) await never()
    if (!this.#yielding) return
    this.leave()
    await never()
  }

  /** If the saga was asked to stop (see `yield`), parks it and returns true. Called between compensations. */
  parkIfYielding(): boolean {
    if (!this.#yielding || this.env.alwaysReplay) return false
    void this.park(this.env.nowMs())
    return true
  }

  // --- how a run ends --------------------------------------------------------------------------------------

  /** Writes `change` to the saga's row, and removes the saga from memory after the commit. */
  async #leaveWith(change: SagaChange, ended: SagaEnd | undefined): Promise<boolean> {
    this.#stop()
    try {
      // One statement cannot both insert and update the saga's row, so a pending start must commit first.
      for (let writes = this.writer.pending(); ; writes = this.writer.pending()) {
        if (writes.start === undefined) {
          writes.change = change
          writes.namedStatements = this.env.statementsOnLeaving(this, change.state)
          await writes.durable
          break
        }
        await writes.durable
      }
    } catch (error) {
      if (isLost(error)) this.#drop(error)
      else await this.#writeStuck(describeThrown(error))
      return false
    }
    this.env.onOver(this, ended)
    return true
  }

  /** Parks the saga. The holder of its partition loads it when it is due, or when an event arrives. */
  async park(dueAtMs: number | undefined): Promise<void> {
    if (this.#over) return
    const { deadlineAtMs } = this.row
    const hasDeadline = deadlineAtMs !== null && this.cancellation.isPossible
    const earliest = Math.min(dueAtMs ?? Infinity, hasDeadline ? deadlineAtMs : Infinity)
    const reason = this.#activity.reason
    await this.#leaveWith(
      this.#change({ held: false, dueAtMs: earliest === Infinity ? null : Math.floor(earliest), reason }),
      undefined,
    )
  }

  async end(ended: SagaEnd): Promise<void> {
    if (this.#over) return
    const change = { ...ended, held: false, dueAtMs: null, endedAtMs: this.env.nowMs() }
    // Often nobody awaits the result, so a bug in the saga's code would otherwise go unnoticed.
    if ((await this.#leaveWith(change, ended)) && ended.state === 'failed') {
      const { message } = JSON.parse(ended.reason ?? '{}') as Partial<ErrorRecord>
      this.env.log.warn('saga failed and was compensated', { saga: this.id, reason: message })
    }
  }

  /** Runs application code with the context that the saga was started in, and with no other context. */
  inContext<T>(run: () => Promise<T>): Promise<T> {
    return asApplicationWork(() => restoreContext(this.env.store.context, this.row.context, run))
  }

  /** Marks the saga as stuck until an operator acts. `at` identifies the failed call, if there is one. */
  stuck(error: unknown, at: { readonly position: string; readonly phase: AttemptPhase } | undefined): void {
    if (this.#over) return
    const record = describeThrown(error)
    const step = at && this.calls.get(at.position)?.step
    const call = at?.phase === 'do' ? `step "${step}"` : `${at?.phase} of step "${step}"`
    const message = at === undefined ? record.message : `${call} failed: ${record.message}`
    const reason: StuckReason = { ...record, message, ...at }
    // The results of other calls in flight will not be recorded, so mark their outcome as unknown.
    for (const call of this.#inFlight())
      if (call.position !== at?.position)
        this.put({ ...call, attempts: call.attempts + 1, outcome: 'failed' })
    void this.#leaveStuck(reason)
    this.cancellation.abortCalls(error)
  }

  async #leaveStuck(reason: StuckReason): Promise<void> {
    const text = JSON.stringify(reason)
    this.#keepAttempts()
    const isWritten = await this.#leaveWith(this.#change({ state: 'stuck', held: false, reason: text }), {
      state: 'stuck',
      output: null,
      reason: text,
    })
    if (isWritten) this.env.log.error('saga is stuck', { saga: this.id, reason: reason.message })
  }

  /**
   * Marks the saga as stuck after the journal has rejected a write. Uses a new writer, because the old writer
   * now rejects all writes.
   */
  async #writeStuck(record: ErrorRecord): Promise<void> {
    const reason = JSON.stringify(record)
    const writes = this.env.journal.writer(this.author).pending()
    writes.change = this.#change({ state: 'stuck', held: false, reason })
    writes.namedStatements = this.env.statementsOnLeaving(this, 'stuck')
    writes.statements.push((tx) => markUnknown(tx, [this.row.incarnation]))
    this.env.log.error('saga is stuck', { saga: this.id, reason: record.message })
    await writes.durable.then(
      () => this.env.onOver(this, { state: 'stuck', output: null, reason }),
      (error) => this.#drop(error),
    )
  }

  #onRejected(error: unknown): void {
    if (this.#over) return
    if (isLost(error)) this.lose(error)
    else {
      this.#stop()
      this.cancellation.abortCalls(error)
      void this.#writeStuck(describeThrown(error))
    }
  }

  /** Ends the run without writing, for example after a lost lease. The saga is loaded again later. */
  lose(reason: unknown): void {
    if (this.#over) return
    this.#stop()
    this.cancellation.abortCalls(reason)
    this.#drop(reason)
  }

  #drop(reason: unknown): void {
    this.#keepAttempts()
    // If the store has lost the saga, this log entry is the only record of its calls.
    const calls = [...this.calls].slice(-LOGGED_CALLS_MAX).map(({ step }) => step)
    const level = reason instanceof AlreadyStarted ? 'info' : 'warn'
    this.env.log[level]('the runner has dropped a saga from memory', {
      saga: this.id,
      caller: this.identity,
      calls,
      reason,
    })
    this.env.onDropped()
    this.env.onOver(this, undefined)
  }

  #inFlight(): CallRow[] {
    return [...this.calls].filter(
      ({ stage, position }) => stage === STAGE.begun && this.#attempts.has(position),
    )
  }

  #keepAttempts(): void {
    for (const [position, attempt] of this.#attempts) keepAttempt(this.row.incarnation, position, attempt)
  }

  #stop(): void {
    this.#over = true
    this.disarm()
    this.#activity.stop()
  }

  // --- events and decisions --------------------------------------------------------------------------------

  /** Wakes all waiting calls, so that they check their conditions again. */
  wake(): void {
    this.wakeCount += 1
    this.#activity.wake()
  }

  /**
   * Disables cancellation and clears the park timer. Called when the saga's function has ended or the saga
   * leaves memory.
   */
  disarm(): void {
    this.cancellation.disable()
    clearTimeout(this.#parkTimer)
  }

  /** Records the decision to compensate. From now on no new call begins, even in a replay. */
  decideToCompensate(cause: CompensationCause): void {
    if (this.calls.compensationDecision !== undefined) return
    this.put(this.calls.newDecision('compensate', JSON.stringify(cause), this.env.nowMs()))
    const writes = this.writer.pending()
    if (writes.start === undefined) writes.change = this.#change({ reason: cause.error.message })
  }

  /** Records the decision to confirm all reservations. After that, the saga cannot be cancelled. */
  decideToConfirm(): void {
    if (this.cancellation.pivotPassed) return
    this.cancellation.endPivot(true)
    this.put(this.calls.newDecision('confirm', null, this.env.nowMs()))
  }

  codeChanged(error: HoldfastError<'SAGA_CHANGED'>): void {
    this.changed ??= error
    if (!this.env.dry) this.stuck(error, undefined)
  }
}

const LOGGED_CALLS_MAX = 20

function isLost(error: unknown): boolean {
  const { code } = (error ?? {}) as { code?: string }
  return (
    code === 'STALE_EPOCH' ||
    code === 'LEASE_LOST' ||
    error instanceof AheadOfStore ||
    error instanceof AlreadyStarted ||
    error instanceof WriteOutcomeUnknown
  )
}
