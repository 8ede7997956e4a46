/**
 * A `WorkRun` represents an item from the moment a runner loads it until it leaves the runner's memory. An
 * item can last for months and outlive many processes, so it usually has several runs. Each run executes the
 * code from the start and replays the calls that the journal has recorded.
 *
 * This class has the item's identity, its journal and the run's state, which ending.ts describes. After `end`,
 * `park`, `stuck` or `lose`, the run is *over*. Everything else is divided among these parts:
 *
 * | part           | owns                                           | needed by                         |
 * | -------------- | ---------------------------------------------- | --------------------------------- |
 * | `activity`     | the slot, the waits, and the moment to park    | every run                         |
 * | `attempts`     | the attempts in flight                         | every run                         |
 * | `cancellation` | the abort signal, the timeout and the pivot    | every run                         |
 * | `job`          | the shortcut of a job's first attempt          | jobs                              |
 * | `replay`       | the order of events, signals and compensations | sagas, and jobs that fail or wait |
 * | `sagaCalls`    | the promises and errors of the code's calls    | sagas, and jobs that fail or wait |
 *
 * The last two are created at their first use, so a job that succeeds at once needs neither.
 *
 * Invariants:
 * - `put` only queues a write. Callers await `durable` before they start an effect.
 * - `end`, `park` and `stuck` write the item's row before the run leaves memory. `lose` cannot write, so the
 *   runner's periodic cleanup (see loader.ts) or another runner releases the row.
 * - Once the run has ended, its calls never settle, and the suspended code is garbage-collected. Throwing
 *   would be wrong: the saga's code could catch the error and take a path that no replay takes.
 */

import { restoreContext } from '../../core/context/carrier.ts'
import { decodeTrace } from '../../core/context/trace.ts'
import { asApplicationWork } from '../../core/diagnostics/channels.ts'
import type { LogFields } from '../../core/diagnostics/log.ts'
import { parseError, recordError } from '../../core/error-record.ts'
import { HoldfastError } from '../../core/errors/errors.ts'
import { describePhase } from '../../participant/step.ts'
import type { AttemptPhase } from '../attempts/single-attempt.ts'
import type { JournalWriter, PendingWrites } from '../journal/journal.ts'
import { hasServerRun } from '../journal/preconditions.ts'
import { repeatReport } from '../journal/progress.ts'
import { offerToOtherRunners, replayDelayMs } from '../rows/mismatches.ts'
import {
  type CallRow,
  callerOf,
  type Reason,
  STAGE,
  WORK_RETENTION_MS,
  type WorkChange,
  type WorkEnd,
  type WorkRow,
} from '../rows/rows.ts'
import { ABANDON, type Signal } from '../rows/signals.ts'
import type { Wait } from '../rows/states.ts'
import { never } from './active-calls.ts'
import { Cancellation, type Subject } from './cancellation.ts'
import type { FinalState, RunState } from './ending.ts'
import { JobCall } from './job-call.ts'
import {
  changeOf,
  drop,
  isLost,
  leaveMemory,
  logFailed,
  logStuck,
  logUnread,
  writeStuck,
} from './leave-memory.ts'
import { RecordedCalls } from './recorded-calls.ts'
import { RunActivity } from './run-activity.ts'
import { RunAttempts } from './run-attempts.ts'
import type { RunEffects } from './run-effects.ts'
import type { RunEnvironment } from './run-environment.ts'
import { RunReplay } from './run-replay.ts'
import { SagaCalls } from './saga-calls.ts'

/** The content of the `reason` column of a stuck item. Operator commands read it. */
export interface StuckReason extends Reason {
  /** Undefined if the item is not stuck on a particular call. */
  readonly phase?: AttemptPhase
  /** The names of the calls that the saga would end without. See open-calls.ts and calls-not-run.ts. */
  readonly openCalls?: readonly string[]
}

export class WorkRun {
  /** The item's row as it was loaded. `checkInput` replaces it if the worker's schema changes the input. */
  row: WorkRow
  readonly env: RunEnvironment
  readonly effects: RunEffects<WorkRun>
  /** Identifies the saga to participants. */
  readonly identity: string
  readonly calls: RecordedCalls
  readonly writer: JournalWriter
  readonly activity: RunActivity
  readonly attempts: RunAttempts
  readonly cancellation: Cancellation
  readonly job: JobCall
  #replay: RunReplay | undefined
  #sagaCalls: SagaCalls | undefined
  readonly #loaded: readonly CallRow[]
  /** True if the claim has loaded something that a repeat of it might not: a journal, or an input that can change. */
  readonly #dependsOnClaim: boolean
  /**
   * False while the item's row still counts earlier crashes, interruptions or a mismatch with the code. The
   * run resets those counters as soon as it makes progress.
   */
  #hasProgress: boolean
  #state: RunState = 'running'
  #parkedUntilMs = Infinity

  constructor(
    row: WorkRow,
    env: RunEnvironment,
    effects: RunEffects<WorkRun>,
    found: {
      readonly calls: readonly CallRow[]
      readonly signals: readonly Signal[]
      readonly isUncounted?: boolean
    },
  ) {
    this.row = row
    this.env = env
    this.effects = effects
    // After an operator's retry, a job keeps its first identity, and with it its idempotency keys. See
    // retry-plan.ts.
    const first =
      env.definition.kind === 'job' ? found.calls.find(({ caller }) => caller !== null) : undefined
    this.identity = first?.caller ?? callerOf(row)
    this.writer = env.journal.writer({
      guard: env.guard,
      id: row.id,
      name: row.name,
      incarnation: row.incarnation,
      claimedAtMs: row.claimedAtMs,
    })
    this.writer.onBlocked = (isBlocked) => this.activity.setBlocked(isBlocked)
    const hasFixedInput = row.parentId === null && env.definition.options.debounce === undefined
    this.#dependsOnClaim = !hasFixedInput || found.calls.length + found.signals.length > 0
    this.calls = new RecordedCalls(found.calls)
    this.#loaded = found.calls
    this.#hasProgress = row.crashes + row.interruptions === 0 && row.mismatchedAtMs === null
    this.activity = new RunActivity(this)
    this.attempts = new RunAttempts(this)
    this.job = new JobCall(this, found.isUncounted !== true)
    this.cancellation = new Cancellation(this.subject, this.calls, (reason) =>
      this.job.firstAttempt?.abort(reason),
    )
    if (found.signals.length > 0) this.replay.accept(found.signals)
  }

  get replay(): RunReplay {
    this.#replay ??= new RunReplay(this, this.#loaded)
    return this.#replay
  }

  get sagaCalls(): SagaCalls {
    this.#sagaCalls ??= new SagaCalls()
    return this.#sagaCalls
  }

  get id(): string {
    return this.row.id
  }

  get state(): RunState {
    return this.#state
  }

  get over(): boolean {
    return this.#state !== 'running' && this.#state !== 'closing' && this.#state !== 'drained'
  }

  /** The time at which the item is due after `park`. */
  get parkedUntilMs(): number {
    return this.#parkedUntilMs
  }

  /**
   * True if the item was started as a job, and is still defined as one. An item that was started as a saga
   * has the journal of a saga, even if a deploy has turned its definition into a job.
   */
  get isJob(): boolean {
    return this.row.isJob && this.env.definition.kind === 'job'
  }

  /**
   * The longest time after the item's end for which its row is kept, so that an operator can still retry it.
   */
  get retryMs(): number {
    const { retentionMs = 0, failureRetentionMs = 0 } = this.env.definition.options
    return Math.max(retentionMs, failureRetentionMs, WORK_RETENTION_MS)
  }

  /** Identifies the saga or the job in a log line. */
  get logFields(): LogFields {
    return { [this.env.definition.kind]: this.row.id, name: this.row.name }
  }

  /** Names a phase of a call in a message. For a job, it omits the step, which is an internal detail. */
  describe(phase: AttemptPhase, step: string): string {
    if (this.env.definition.kind === 'saga' && step === '') return 'the compensate option'
    if (this.env.definition.kind !== 'job') return describePhase(phase, step)
    return phase === 'do' ? 'an attempt' : 'onFailure'
  }

  get isCancelRequested(): boolean {
    return this.#replay?.isCancelRequested === true
  }

  // --- journal writes --------------------------------------------------------------------------------------

  /** Updates the call's row in memory, and queues it for the journal's next commit. */
  put(given: CallRow): CallRow {
    const writes = this.writer.pending()
    const before = this.calls.get(given.position)
    if (before === undefined) writes.newCalls.add(given.position)
    const row = this.calls.set(given)
    writes.calls.set(row.position, row)
    if (row.outcome !== 'done') this.job.isImplied = false
    // An attempt has finished without crashing the runner, so reset the item's count of consecutive crashes.
    if (row.attempts > (before?.attempts ?? 0)) this.#resetCrashes(writes)
    if (row.stage === STAGE.begun) return row
    this.#noteProgress(writes)
    // If this write records the outcome of the open attempt (it advances the stage), remove the attempt once
    // the write has committed. Check the entry again at that point, because a compensation's attempt may have
    // replaced it.
    const attempt = this.attempts.open.get(row.position)
    if (attempt !== undefined && attempt.call.stage < row.stage)
      writes.durable.then(
        () => this.attempts.open.get(row.position) === attempt && this.attempts.open.delete(row.position),
        () => {},
      )
    return row
  }

  /**
   * Queues an empty write, which checks in the store that this run still holds the item. The next attempt
   * waits for that write.
   */
  verifyClaim(): void {
    this.writer.pending()
  }

  /**
   * Called if the store has lost this run's claim, and the same runner has claimed the item again. The run goes on
   * under the new claim if it can. Otherwise the store rejects its next write.
   */
  adoptClaim({ claimedAtMs }: WorkRow): void {
    if (!this.#dependsOnClaim) this.writer.author = { ...this.writer.author, claimedAtMs }
  }

  /** Identifies the database server's process, as of the run's latest write. Writes first if the run has not yet. */
  async serverRun(): Promise<number | undefined> {
    if (!hasServerRun(this.env.store)) return undefined
    if (this.writer.serverRun === undefined) this.verifyClaim()
    await this.durable()
    return this.writer.serverRun
  }

  /**
   * Writes a row that takes the item to its point of no return, unless a cancellation has committed first.
   * Returns whether it did.
   */
  async decide(row: CallRow): Promise<boolean> {
    let isWritten = true
    this.put(row)
    const writes = this.writer.pending()
    // A transaction with an older snapshot cannot see the new row, so its cancellation must fail on the item's row.
    if (writes.start === undefined) writes.change ??= this.change({})
    writes.ifCancelled = () => {
      isWritten = false
      writes.calls.delete(row.position)
    }
    await this.durable()
    return isWritten
  }

  /** Like `put`, but does not write the row, because the step's own transaction has already committed it. */
  adopt(row: CallRow): CallRow {
    this.calls.set(row)
    this.writer.wrote(row, [])
    this.attempts.open.delete(row.position)
    this.#noteProgress()
    return row
  }

  #noteProgress(writes?: PendingWrites): void {
    if (this.env.alwaysReplay) this.activity.yieldAfterCall()
    this.#resetCrashes(writes)
  }

  #resetCrashes(writes?: PendingWrites): void {
    if (this.#hasProgress) return
    this.#hasProgress = true
    const pending = writes ?? this.writer.pending()
    pending.change ??= this.change({}) // any change of the item's row resets its crash count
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
    if (this.over) await never()
  }

  /**
   * Fills in the fields that `change` omits, using the values for an unfinished item that this runner still
   * holds.
   */
  change(change: Partial<WorkChange>): WorkChange {
    const cause = this.calls.compensationDecision && this.cancellation.cause
    const phase = cause === undefined ? 'forward' : 'compensating'
    const reason = cause === undefined ? null : JSON.stringify(cause.error)
    return { phase, held: true, dueAtMs: null, endedAtMs: null, output: null, reason, ...change }
  }

  // --- how a run ends --------------------------------------------------------------------------------------

  /** Does nothing if the run is over. */
  advanceTo(state: 'closing' | 'drained'): void {
    if (!this.over) this.#state = state
  }

  #leaveWith(state: FinalState, change: WorkChange, ended: WorkEnd | undefined): Promise<boolean> {
    this.#stop(state)
    // An item must not complete if a cancellation has committed first. In that case, it is parked and due at
    // once, and its next run finds the cancellation.
    const isDecisive = ended?.state === 'completed' && !this.cancellation.pivotPassed
    const ifCancelled = isDecisive ? this.change({ held: false, dueAtMs: this.env.nowMs() }) : undefined
    return leaveMemory(this, change, ended, ifCancelled)
  }

  /** Parks the item. Any runner claims it when it is due, or when an event arrives. */
  async park(dueAtMs: number | undefined): Promise<void> {
    if (this.over) return
    const { deadlineAtMs } = this.row
    const hasDeadline = deadlineAtMs !== null && this.cancellation.isPossible
    const earliest = Math.min(dueAtMs ?? Infinity, hasDeadline ? deadlineAtMs : Infinity)
    this.#parkedUntilMs = earliest
    const parked = { atMs: this.env.nowMs(), waits: this.activity.waits }
    await this.#leaveWith(
      'parked',
      this.change({ held: false, dueAtMs: earliest === Infinity ? null : Math.floor(earliest), parked }),
      undefined,
    )
  }

  async end(ended: WorkEnd): Promise<void> {
    if (this.over) return
    repeatReport(this)
    this.attempts.recordRunningAtEnd({ includesOpen: false })
    const hasRunningAttempts = this.attempts.runningAtEnd.length > 0
    const { isLimited, options } = this.env.definition
    const held = hasRunningAttempts && (isLimited || options.ordered === true)
    const change = { ...changeOf(this.row, ended), held, endedAtMs: this.env.nowMs() }
    // Release the slot before the final state has committed, so that the next claim can share a statement
    // with this write. Limits across workers are still enforced, because the store counts the item until the
    // commit.
    if (!hasRunningAttempts && this.env.mayEndWithoutSlot(ended)) this.activity.giveUpSlot()
    if (!(await this.#leaveWith('finished', change, ended))) return
    // Often nobody awaits the result, so a bug in the item's code would otherwise go unnoticed.
    if (ended.state === 'failed') logFailed(this, parseError(ended.reason ?? ''))
    logUnread(this.env.log, this.row.name, [...(this.#replay?.unreadSignals ?? [])], this.calls)
  }

  /**
   * Runs application code in the context and trace that were captured when the item was started, isolated
   * from the caller's async context.
   */
  inContext<T>(run: () => Promise<T>): Promise<T> {
    const { context, trace } = this.row
    return asApplicationWork(() => restoreContext(this.env.store.context, context, run), decodeTrace(trace))
  }

  /**
   * Marks the item as stuck until an operator acts. `at` identifies the calls that are the cause, if there
   * are any.
   */
  stuck(error: unknown, at: Pick<StuckReason, 'position' | 'phase' | 'openCalls'> | undefined): void {
    if (this.over) return
    const step = at?.position && this.calls.get(at.position)?.step
    const call = at?.phase && this.describe(at.phase, String(step))
    const reason: StuckReason = { ...recordError(error, call), ...at }
    this.attempts.markUnknown(at?.position)
    void this.#leaveStuck(reason)
    this.attempts.abortAll(error)
  }

  async #leaveStuck(reason: StuckReason): Promise<void> {
    const ended = { state: 'stuck', output: null, reason: JSON.stringify(reason) } as const
    if (await this.#leaveWith('stuck', changeOf(this.row, ended), ended)) logStuck(this, reason)
  }

  #onRejected(error: unknown): void {
    if (this.over) return
    if (isLost(error)) this.lose(error)
    else {
      this.#stop('stuck')
      this.attempts.abortAll(error)
      void writeStuck(this, error)
    }
  }

  /** Ends the run without writing, for example after a lost lease. The item is loaded again later. */
  lose(reason: unknown): void {
    if (this.over) return
    this.#stop('lost')
    this.attempts.abortAll(reason)
    drop(this, reason)
  }

  #stop(state: FinalState): void {
    this.#state = state
    this.disarm()
    this.activity.stop()
    this.#replay?.stop()
    this.#sagaCalls?.promises.stop()
  }

  get subject(): Subject {
    return { id: this.id, type: this.env.definition.kind }
  }

  // --- events ----------------------------------------------------------------------------------------------

  receive(signals: readonly Signal[]): void {
    if (signals.some(({ name }) => name === ABANDON)) {
      this.attempts.recordRunningAtEnd({ includesOpen: true })
      const reason = 'an operator has abandoned it'
      this.lose(new HoldfastError('WORK_CANCELLED', { ...this.subject, reason }, { outcome: 'unknown' }))
      return
    }
    this.replay.accept(signals)
    this.activity.wake(signals.map(({ name }) => name))
  }

  /**
   * Disables cancellation and clears the park timer. Called when the item's function has ended or the item
   * leaves memory.
   */
  disarm(): void {
    this.cancellation.disable()
    this.activity.cancelParking()
  }

  /**
   * Parks the item because this runner's code or schema does not fit it, and offers it to the other runners.
   * The item becomes due again after a back-off, and at `deadlineAtMs` at the latest.
   */
  awaitOtherCode(wait: Wait, deadlineAtMs: number | null): void {
    const nowMs = this.env.nowMs()
    const dueAtMs = Math.min(nowMs + replayDelayMs(this.row, nowMs), deadlineAtMs ?? Infinity)
    this.addStatement((tx) => offerToOtherRunners(tx, this.row))
    void this.#leaveWith(
      'parked',
      this.change({ held: false, dueAtMs, parked: { atMs: nowMs, waits: [wait] } }),
      undefined,
    )
  }
}
