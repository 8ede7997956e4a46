/**
 * A `WorkRun` represents an item from the moment a runner loads it until it leaves the runner's memory. An item
 * can last for months and outlive many processes, so it usually has several runs. Each run executes the code
 * from the start and replays the calls that the journal has recorded.
 *
 * States:
 * - active: at least one call is working. The run counts towards the runner's `concurrency`.
 * - idle: all calls are waiting. A timer or an event makes the run active again. If that does not happen
 *   within `parkDelayMs`, the item is parked. It is also parked if its next attempt finds no free slot.
 * - yielding: the runner is stopping, or the kind is paused. Active calls finish, no new call begins, and then the
 *   item is parked.
 * - over: the final state, after a call of `end`, `park`, `stuck` or `lose`.
 *
 * Invariants:
 * - `put` only queues a write. Callers await `durable` before they start an effect.
 * - `end`, `park` and `stuck` write the item's row before the run leaves memory. `lose` cannot write, so the
 *   runner's periodic cleanup (see loader.ts) or another runner releases the row.
 * - Once the run has ended, its calls never settle, and the suspended code is garbage-collected. Throwing
 *   would be wrong: the saga's code could catch the error and take a path that no replay takes.
 *
 * The class is long because each transition must check and set the same private state. The other parts have their
 * own files: timeline.ts (the order of events), active-calls.ts (waits) and cancellation.ts (the pivot).
 */

import { restoreContext } from '../../core/context/carrier.ts'
import { asApplicationWork } from '../../core/diagnostics/channels.ts'
import type { LogFields } from '../../core/diagnostics/log.ts'
import { parseError, recordError } from '../../core/error-record.ts'
import { HoldfastError } from '../../core/errors/errors.ts'
import { describePhase } from '../../participant/step.ts'
import { type Attempt, OpenAttempts, rememberAttempt } from '../attempts/late-attempts.ts'
import type { AttemptPhase, BegunAttempt } from '../attempts/single-attempt.ts'
import type { JournalWriter, PendingWrites } from '../journal/journal.ts'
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
import { ABANDON, CANCEL, readUnreadOf, type Signal } from '../rows/signals.ts'
import type { Wait } from '../rows/states.ts'
import { ActiveCalls, never } from './active-calls.ts'
import { Cancellation, type Subject } from './cancellation.ts'
import { CodePromises } from './code-promises.ts'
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
import type { LostReceives } from './lost-receives.ts'
import { Mailbox } from './mailbox.ts'
import { RecordedCalls } from './recorded-calls.ts'
import { retryStatement } from './retry-statement.ts'
import type { Reversal } from './reversal.ts'
import type { RunEnvironment } from './run-environment.ts'
import { CAUGHT_UP, REPLAYED, Timeline, type TimelineEvent } from './timeline.ts'

/** The content of the `reason` column of a stuck item. Operator commands read it. */
export interface StuckReason extends Reason {
  /** Undefined if the item is not stuck on a particular call. */
  readonly phase?: AttemptPhase
  /** The names of the calls that were open when the saga returned. See open-calls.ts. */
  readonly openCalls?: readonly string[]
}

/** How often an item that cannot be parked looks for a free slot. */
const SLOT_POLL_MS = 50

export class WorkRun {
  /** Replaced if the worker's schema adds fields to the input. */
  row: WorkRow
  readonly env: RunEnvironment
  /** Identifies the saga to participants. */
  readonly identity: string
  /** Maps the position of each call to its compensation and confirmation. */
  readonly reversals = new Map<string, Reversal>()
  /** The compensations that this run has started, by position. */
  readonly compensations = new Map<string, Promise<boolean>>()
  readonly calls: RecordedCalls
  readonly cancellation: Cancellation
  /** The work of the calls that have not ended, by position. */
  readonly openCalls = new Map<string, Promise<unknown>>()
  readonly attempts = new OpenAttempts()
  /** Maps each error that a call has thrown to that call's position. */
  readonly thrownBy = new Map<unknown, string>()
  /** The errors of the calls that were invalid since the code last received the outcome of a valid one. */
  readonly invalidCalls: unknown[] = []
  /** Undefined until the first `s.receive`. */
  receives: LostReceives | undefined
  readonly writer: JournalWriter
  readonly #activity: ActiveCalls
  readonly #loaded: readonly CallRow[]
  /** These parts are created at their first use. A job that succeeds at once needs none. */
  #mailbox: Mailbox | undefined
  #timeline: Timeline | undefined
  #promises: CodePromises | undefined
  /** The late attempts of its calls that are still running. */
  readonly #late = new Set<Attempt>()
  readonly #dropped = new AbortController()
  #hasProgress: boolean
  /** The mailbox has all signals that were committed before this time. */
  #signalsReadAtMs = 0
  #over = false
  #idle = false
  #isBlocked = false
  #lacksSlot = false
  #yielding = false
  #parkTimer: NodeJS.Timeout | undefined
  /** Counts wake-ups, so that a call can detect an event that arrived while it was reading from the store. */
  wakeCount = 0
  /** The time at which the item is due after `park`. */
  parkedUntilMs = Infinity
  /** The attempts that still ran, within their time limits, when the item ended. It keeps its slots for them. */
  outlasting: readonly Attempt[] = []
  /** A job's attempt that has begun before its retry loop, until that loop takes it. */
  firstAttempt: BegunAttempt | undefined
  /** True while the store needs no row for the call of a job, because its first attempt runs or has succeeded. */
  isCallImplied = false
  /** True until an attempt has used the claim, which the rates of a job count as one attempt. */
  hasUnusedClaim: boolean
  /** The first mismatch between the code and the journal. `checkUpgrade` reports it. */
  changed: HoldfastError<'SAGA_CHANGED'> | undefined

  constructor(
    row: WorkRow,
    env: RunEnvironment,
    found: {
      readonly calls: readonly CallRow[]
      readonly signals: readonly Signal[]
      readonly isUncounted?: boolean
    },
  ) {
    this.row = row
    this.env = env
    // A job keeps its first identity, and with it its keys. See retry-plan.ts.
    const first =
      env.definition.kind === 'job' ? found.calls.find(({ caller }) => caller !== null) : undefined
    this.identity = first?.caller ?? callerOf(row)
    this.writer = env.journal.writer({
      guard: env.guard,
      id: row.id,
      name: row.name,
      incarnation: row.incarnation,
    })
    this.writer.onBlocked = (isBlocked) => {
      this.#isBlocked = isBlocked
      this.#reportIdle()
    }
    this.calls = new RecordedCalls(found.calls)
    this.cancellation = new Cancellation(this.subject, this.calls, (reason) =>
      this.firstAttempt?.abort(reason),
    )
    this.#hasProgress = row.crashes + row.interruptions === 0 && row.mismatchedAtMs === null
    this.#loaded = found.calls
    this.hasUnusedClaim = found.isUncounted !== true
    if (found.signals.length > 0) this.mailbox.put(found.signals)
    this.#activity = new ActiveCalls({
      nowMs: () => env.nowMs(),
      onQuiet: () => this.#onQuiet(),
      onBusy: () => this.#onActivity(),
    })
    this.#noteCancellation(found.signals)
  }

  get mailbox(): Mailbox {
    this.#mailbox ??= new Mailbox(this.#loaded)
    return this.#mailbox
  }

  get promises(): CodePromises {
    this.#promises ??= new CodePromises()
    return this.#promises
  }

  get timeline(): Timeline {
    if (this.#timeline !== undefined) return this.#timeline
    this.#timeline = new Timeline(this.#loaded, {
      enter: () => this.enter(),
      leave: () => this.leave(),
      readSignalsUntil: (atMs) =>
        this.mailbox.waiters > 0 && atMs > this.#signalsReadAtMs ? this.#readSignals(atMs) : undefined,
      onBlocked: (blocked) => this.replayBlocked(blocked),
    })
    if (this.env.dry) this.#timeline.freeze()
    if (this.#over) this.#timeline.stop()
    return this.#timeline
  }

  /** The signal of work that a cancellation must not abort. It aborts if the run is dropped, as after a lost lease. */
  get dropSignal(): AbortSignal {
    return this.#dropped.signal
  }

  get id(): string {
    return this.row.id
  }

  get over(): boolean {
    return this.#over
  }

  /** True if the run has no slot, because its calls wait or have ended, or its journal waits for a lock. */
  get idle(): boolean {
    return this.#idle
  }

  /** False for a saga whose definition has become a job in a deploy. Its journal is that of a saga. */
  get isJob(): boolean {
    return this.row.isJob && this.env.definition.kind === 'job'
  }

  get isYielding(): boolean {
    return this.#yielding && !this.env.alwaysReplay
  }

  /** How long after its end an operator can still retry the item, at most. */
  get retryMs(): number {
    const { retentionMs = 0, failureRetentionMs = 0 } = this.env.definition.options
    return Math.max(retentionMs, failureRetentionMs, WORK_RETENTION_MS)
  }

  /** Identifies the saga or the job in a log line. */
  get logFields(): LogFields {
    return { [this.env.definition.kind]: this.row.id, name: this.row.name }
  }

  /** Names a phase of a call in a message. A job has no steps that its author knows of. */
  describe(phase: AttemptPhase, step: string): string {
    if (this.env.definition.kind !== 'job') return describePhase(phase, step)
    return phase === 'do' ? 'an attempt' : 'onFailure'
  }

  get isCancelRequested(): boolean {
    return this.#mailbox?.peek(CANCEL) !== undefined
  }

  // --- journal writes and replay ---------------------------------------------------------------------------

  /**
   * Checks that a finished branch has replayed all its recorded calls. If the code skipped a call, reports the
   * mismatch and returns false.
   */
  checkReplayed(path: string, options?: { isNested: boolean }): boolean {
    const skipped = this.calls.firstUnreplayed(path, options)
    if (skipped === undefined) return true
    const place = path === '' ? 'the end of the code' : `the end of branch "${path.slice(0, -1)}"`
    this.codeChanged(place, `${skipped.kind} "${skipped.step}"`, 'no such call')
    return false
  }

  /** Reports that the replay cannot repeat the delivery of this call. */
  replayBlocked({ kind, step }: CallRow): void {
    this.codeChanged('the order of its calls', `${kind} "${step}" ends next`, 'waits for another call')
  }

  /** Writes the row with the next commit. */
  put(given: CallRow): CallRow {
    const writes = this.writer.pending()
    const before = this.calls.get(given.position)
    if (before === undefined) writes.newCalls.add(given.position)
    const row = this.calls.set(given)
    writes.calls.set(row.position, row)
    if (row.outcome !== 'done') this.isCallImplied = false
    // The runner has survived an attempt, so the next crash is the first in a row.
    if (row.attempts > (before?.attempts ?? 0)) this.#resetCrashes(writes)
    if (row.stage === STAGE.begun) return row
    this.#noteProgress(writes)
    // A compensation may have begun by the time of the commit. Its own failures settle nothing.
    const attempt = this.attempts.get(row.position)
    if (attempt !== undefined && attempt.call.stage < row.stage)
      writes.durable.then(
        () => this.attempts.get(row.position) === attempt && this.attempts.delete(row.position),
        () => {},
      )
    return row
  }

  /** Begins the call of a job without a write. */
  keepUnwritten(row: CallRow): void {
    this.calls.set(row)
    this.isCallImplied = true
  }

  takeFirstAttempt(): BegunAttempt | undefined {
    const first = this.firstAttempt
    this.firstAttempt = undefined
    if (first !== undefined) this.leave()
    return first
  }

  /** Makes the next attempt wait until the store has confirmed that this run holds the item. */
  verifyClaim(): void {
    this.writer.pending()
  }

  /**
   * Writes a row that takes the item to its point of no return, unless a cancellation has committed first. Returns
   * whether it did.
   */
  async decide(row: CallRow): Promise<boolean> {
    let isWritten = true
    this.put(row)
    const writes = this.writer.pending()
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
    this.attempts.delete(row.position)
    this.#noteProgress()
    return row
  }

  #noteProgress(writes?: PendingWrites): void {
    if (this.env.alwaysReplay) this.#yielding = true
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
    if (this.#over) await never()
  }

  /** Completes a change of the item's row. */
  change(change: Partial<WorkChange>): WorkChange {
    const cause = this.calls.compensationDecision && this.cancellation.cause
    const phase = cause === undefined ? 'forward' : 'compensating'
    const reason = cause === undefined ? null : JSON.stringify(cause.error)
    return { phase, held: true, dueAtMs: null, endedAtMs: null, output: null, reason, ...change }
  }

  // --- active and waiting calls ----------------------------------------------------------------------------

  enter(): void {
    this.#activity.enter()
  }

  leave(): void {
    this.#activity.leave()
  }

  /**
   * Waits until `untilMs` or until an event arrives. The item may be parked during the wait.
   * @throws the signal's reason if the signal aborts
   */
  async wait(untilMs: number | undefined, what: Wait | undefined, signal: AbortSignal): Promise<void> {
    if (this.#over) return never()
    try {
      await this.#activity.wait(untilMs, what, signal)
    } catch (error) {
      if (this.#over) return never()
      throw error
    }
    if (this.#over) return never()
  }

  /** Awaits other calls of the item. The caller is not active during the wait, so the item may be parked. */
  async pause<T>(others: Promise<T>): Promise<T> {
    this.leave()
    try {
      return await others
    } finally {
      this.enter()
    }
  }

  /** True if the item has an active or waiting call besides the current call. */
  get hasOtherCalls(): boolean {
    return this.#activity.hasOthers
  }

  /** Resolves when only the current call is active. */
  quiet(): Promise<void> {
    return this.#activity.quiet()
  }

  /** Stops waiting for an attempt that ignores its abort signal. See late-attempts.ts. */
  abandon(attempt: Attempt): void {
    this.env.log.warn('an attempt ignores its abort signal and is still running', {
      ...this.logFields,
      step: attempt.call.step,
    })
    this.attempts.delete(attempt.call.position)
    rememberAttempt(attempt)
    this.watch(attempt)
  }

  /** Keeps the item in memory while a late attempt runs, and wakes it afterwards. */
  watch(attempt: Attempt): void {
    this.#late.add(attempt)
    const onEnded = (): void => {
      this.#late.delete(attempt)
      this.wake()
    }
    attempt.running.then(onEnded, onEnded)
  }

  #onQuiet(): void {
    if (this.#yielding) {
      void this.park(this.env.nowMs())
      return
    }
    const activity = this.#activity
    if (!activity.isWaiting) return // the code awaits a promise that is no call of the saga
    activity.becomeIdle()
    this.#onActivity()
    if (this.#hasLateAttempt()) return
    if (this.#lacksSlot) {
      void this.park(this.env.nowMs())
      return
    }
    const { parkDelayMs } = this.env
    const { dueMs } = activity
    if (dueMs !== undefined && dueMs - this.env.nowMs() <= parkDelayMs) return
    // No event shortens the delay of a retry, and an operator can act on the call only while the item is parked.
    const delayMs = activity.waits[0]?.for === 'retry' ? 0 : parkDelayMs
    this.#parkTimer = setTimeout(() => {
      if (activity.idle && !this.#over) void this.park(dueMs)
    }, delayMs)
  }

  /** Only this process learns the outcome of a late attempt, so the item must not move while that matters. */
  #hasLateAttempt(): boolean {
    return [...this.#late].some(({ call: { position } }) => {
      const { stage = STAGE.compensated } = this.calls.get(position) ?? {}
      return stage === STAGE.begun || (stage === STAGE.settled && this.reversals.get(position)?.compensate)
    })
  }

  #onActivity(): void {
    clearTimeout(this.#parkTimer)
    this.#reportIdle()
  }

  #reportIdle(): void {
    if (this.#activity.idle || this.#isBlocked) this.#setIdle(true)
    else if (this.#idle && !this.#over && this.env.hasFreeSlot()) this.#setIdle(false)
  }

  #setIdle(idle: boolean): void {
    if (this.#idle === idle) return
    this.#idle = idle
    this.env.onIdle(idle)
  }

  /**
   * Resolves when the run has a slot again after a wait, or when `signal` has aborted. If its runner has none, the
   * item is parked, so that any runner can claim it.
   */
  async regainSlot(signal: AbortSignal): Promise<void> {
    this.#reportIdle()
    while (this.#idle && !signal.aborted) {
      this.#lacksSlot = true
      await this.wait(this.env.nowMs() + SLOT_POLL_MS, undefined, signal).catch(() => {})
      this.#reportIdle()
    }
    this.#lacksSlot = false
  }

  /** Asks the item to stop. The item is parked before its next call begins. */
  yield(): void {
    this.#yielding = true
    if (this.#activity.idle) void this.park(this.env.nowMs())
    else this.#activity.check()
  }

  /** Resolves when it is the event's turn, or when its signal has aborted. */
  turn(event: TimelineEvent): Promise<void> {
    return this.pause(new Promise((resolve) => this.timeline.add(event, resolve)))
  }

  /**
   * Resolves if a call is allowed to begin, or if `signal` has aborted. Never settles if the run has ended,
   * if the item is about to be parked, or in a dry run.
   */
  async mayBegin(after: typeof REPLAYED | typeof CAUGHT_UP, signal: AbortSignal): Promise<void> {
    if (after === CAUGHT_UP || this.timeline.awaited !== undefined) await this.turn({ atMs: after, signal })
    if (this.#over) await never()
    if (signal.aborted) return
    if (this.env.dry) await never()
    if (!this.#yielding) return
    // Later events must not overtake the events that this call would have led to.
    this.timeline.freeze()
    this.leave()
    await never()
  }

  /** If the item was asked to stop (see `yield`), parks it and returns true. Called between compensations. */
  parkIfYielding(): boolean {
    if (!this.isYielding) return false
    void this.park(this.env.nowMs())
    return true
  }

  // --- how a run ends --------------------------------------------------------------------------------------

  #leaveWith(change: WorkChange, ended: WorkEnd | undefined): Promise<boolean> {
    this.#stop()
    // Completing is a point of no return too. If a cancellation has committed first, the replay finds it.
    const isDecisive = ended?.state === 'completed' && !this.cancellation.pivotPassed
    const ifCancelled = isDecisive ? this.change({ held: false, dueAtMs: this.env.nowMs() }) : undefined
    return leaveMemory(this, change, ended, ifCancelled)
  }

  /** Parks the item. Any runner claims it when it is due, or when an event arrives. */
  async park(dueAtMs: number | undefined): Promise<void> {
    if (this.#over) return
    const { deadlineAtMs } = this.row
    const hasDeadline = deadlineAtMs !== null && this.cancellation.isPossible
    const earliest = Math.min(dueAtMs ?? Infinity, hasDeadline ? deadlineAtMs : Infinity)
    this.parkedUntilMs = earliest
    const parked = { atMs: this.env.nowMs(), waits: this.#activity.waits }
    await this.#leaveWith(
      this.change({ held: false, dueAtMs: earliest === Infinity ? null : Math.floor(earliest), parked }),
      undefined,
    )
  }

  async end(ended: WorkEnd): Promise<void> {
    if (this.#over) return
    this.#noteOutlasting(this.#late)
    const isOutlasted = this.outlasting.length > 0
    const held = isOutlasted && this.env.definition.isLimited
    const change = { ...changeOf(this.row, ended), held, endedAtMs: this.env.nowMs() }
    // The next claim can share a statement with this write. Until then, the store counts the item towards its limits.
    if (!isOutlasted && this.env.mayEndWithoutSlot()) this.#setIdle(true)
    if (!(await this.#leaveWith(change, ended))) return
    // Often nobody awaits the result, so a bug in the item's code would otherwise go unnoticed.
    if (ended.state === 'failed') logFailed(this, parseError(ended.reason ?? ''))
    for (const signal of this.#mailbox?.unread() ?? []) logUnread(this.env.log, this.row.name, signal)
  }

  #noteOutlasting(attempts: Iterable<Attempt>): void {
    const nowMs = this.env.store.clock.monotonic()
    this.outlasting = [...attempts].filter(({ limitAtMs }) => limitAtMs > nowMs)
  }

  /** Runs application code with the context that the item was started in, and with no other context. */
  inContext<T>(run: () => Promise<T>): Promise<T> {
    return asApplicationWork(() => restoreContext(this.env.store.context, this.row.context, run))
  }

  /** Marks the item as stuck until an operator acts. `at` identifies the calls that are the cause, if there are any. */
  stuck(error: unknown, at: Pick<StuckReason, 'position' | 'phase' | 'openCalls'> | undefined): void {
    if (this.#over) return
    const step = at?.position && this.calls.get(at.position)?.step
    const call = at?.phase && this.describe(at.phase, String(step))
    const reason: StuckReason = { ...recordError(error, call), ...at }
    this.#abandonCalls(at?.position)
    void this.#leaveStuck(reason)
    this.#abortAttempts(error)
  }

  /** The results of calls in flight will not be recorded, so marks their outcome as unknown. */
  #abandonCalls(except?: string): void {
    for (const call of [...this.calls])
      if (call.stage === STAGE.begun && this.attempts.has(call.position) && call.position !== except)
        this.put({ ...call, attempts: call.attempts + 1, outcome: 'failed' })
    this.attempts.handOver()
  }

  async #leaveStuck(reason: StuckReason): Promise<void> {
    const ended = { state: 'stuck', output: null, reason: JSON.stringify(reason) } as const
    if (await this.#leaveWith(changeOf(this.row, ended), ended)) logStuck(this, reason)
  }

  #onRejected(error: unknown): void {
    if (this.#over) return
    if (isLost(error)) this.lose(error)
    else {
      this.#stop()
      this.#abortAttempts(error)
      void writeStuck(this, error)
    }
  }

  /** Ends the run without writing, for example after a lost lease. The item is loaded again later. */
  lose(reason: unknown): void {
    if (this.#over) return
    this.#stop()
    this.#abortAttempts(reason)
    drop(this, reason)
  }

  /** Aborts every attempt in flight, because this run will not record its outcome. */
  #abortAttempts(reason: unknown): void {
    this.cancellation.abortCalls(reason)
    this.#dropped.abort(reason)
  }

  #stop(): void {
    this.#over = true
    this.disarm()
    this.#activity.stop()
    this.#timeline?.stop()
    this.#promises?.stop()
  }

  get subject(): Subject {
    return { id: this.id, type: this.env.definition.kind }
  }

  // --- events ----------------------------------------------------------------------------------------------

  receive(signals: readonly Signal[]): void {
    if (signals.some(({ name }) => name === ABANDON)) {
      this.#noteOutlasting([...this.attempts.values(), ...this.#late])
      const reason = 'an operator has abandoned it'
      this.lose(new HoldfastError('WORK_CANCELLED', { ...this.subject, reason }, { outcome: 'unknown' }))
      return
    }
    this.mailbox.put(signals)
    this.#noteCancellation(signals)
    this.wake()
  }

  #noteCancellation(signals: readonly Signal[]): void {
    for (const { name, sentAtMs } of signals) {
      if (name !== CANCEL) continue
      const atMs = this.timeline.isClosed ? REPLAYED : sentAtMs
      this.timeline.add({ atMs }, () => this.cancellation.request('cancellation'))
    }
  }

  async #readSignals(untilMs: number): Promise<void> {
    const readAtMs = Math.max(untilMs, this.env.nowMs())
    const signals = await retryStatement(this, 'read signals', async () => {
      for (const collect of this.mailbox.replySources) await collect(untilMs)
      return readUnreadOf(this.env.store, this.row.incarnation)
    })
    this.#signalsReadAtMs = readAtMs
    if (signals.length > 0) this.receive(signals)
  }

  /** Wakes all waiting calls, so that they check their conditions again. */
  wake(): void {
    this.wakeCount += 1
    this.#activity.wake()
  }

  /**
   * Disables cancellation and clears the park timer. Called when the item's function has ended or the item
   * leaves memory.
   */
  disarm(): void {
    this.cancellation.disable()
    clearTimeout(this.#parkTimer)
  }

  /** Parks the item, because another process may have the code that matches its journal. */
  codeChanged(place: string, recorded: string, called: string): void {
    const error = new HoldfastError('SAGA_CHANGED', { ...this.subject, place, recorded, called })
    this.changed ??= error
    if (this.env.alwaysReplay) this.stuck(error, undefined) // a test must fail, and not replay until it passes
    if (this.env.dry || this.#over) return
    if (this.row.mismatchedAtMs === null)
      this.env.log.warn(`${this.env.definition.kind} waits for a worker whose code matches its journal`, {
        ...this.logFields,
        error,
      })
    this.#abandonCalls()
    // The deadline does not shorten the wait, because compensating needs the code too.
    this.awaitOtherCode({ for: 'code', name: `at ${place}, journal: ${recorded}, code: ${called}` }, null)
    this.#abortAttempts(error)
  }

  /** Parks the item, and offers it to the other runners. This runner tries again by `deadlineAtMs` at the latest. */
  awaitOtherCode(wait: Wait, deadlineAtMs: number | null): void {
    const nowMs = this.env.nowMs()
    const dueAtMs = Math.min(nowMs + replayDelayMs(this.row, nowMs), deadlineAtMs ?? Infinity)
    this.addStatement((tx) => offerToOtherRunners(tx, this.row))
    void this.#leaveWith(
      this.change({ held: false, dueAtMs, parked: { atMs: nowMs, waits: [wait] } }),
      undefined,
    )
  }
}
