/**
 * One saga in the memory of a runner: its rows, its time limits, and how it leaves memory. A run is over when the saga has ended,
 * is parked or stuck, or when the lease is lost. The rest of the saga's code then waits forever and is garbage-collected.
 */

import { backoffMs } from '../core/backoff.ts'
import { HoldfastError } from '../core/errors.ts'
import { ActiveCalls, never } from './activity.ts'
import type { AttemptPhase } from './attempt.ts'
import type { Reversal } from './compensate.ts'
import { describeThrown, type ErrorRecord } from './errors.ts'
import {
  AheadOfStore,
  AlreadyStarted,
  type JournalWriter,
  type PendingWrites,
  Unanswered,
} from './journal.ts'
import { markUnknown } from './journal-statements.ts'
import { abandonAttempt, keepAttempt } from './late-attempts.ts'
import type { SagaEnd } from './local.ts'
import { Mailbox } from './mailbox.ts'
import { type CallRow, type SagaChange, type SagaRow, type SagaState, STAGE, sagaIdentity } from './rows.ts'
import type { RunEnvironment } from './run-environment.ts'
import type { Signal } from './signals.ts'

/** Why a saga compensates. */
export interface Cause {
  readonly kind: 'failed' | 'cancelled'
  readonly error: ErrorRecord
}

/** What an operator's commands need to know about a stuck saga. */
export interface StuckReason extends ErrorRecord {
  /** The call that failed; missing if the saga itself cannot continue. */
  readonly position?: string
  readonly phase?: AttemptPhase
}

export class SagaRun {
  readonly row: SagaRow
  readonly env: RunEnvironment
  /** The name of the saga for participants. */
  readonly identity: string
  readonly mail: Mailbox
  /** How to compensate or confirm each call that the code has made, by position. */
  readonly reversals = new Map<string, Reversal>()
  /** Calls that are being compensated. */
  readonly reversing = new Map<string, Promise<boolean>>()
  readonly #calls = new Map<string, CallRow>()
  /** Positions at which the code has not called anything yet. */
  readonly #unasked: Set<string>
  readonly #attempts = new Map<string, Promise<unknown>>()
  readonly writer: JournalWriter
  readonly #activity: ActiveCalls
  readonly #root = new AbortController()
  #lastOrder = 0
  #cancelled: Cause | undefined
  #pivot: 'ahead' | 'begun' | 'passed' = 'ahead'
  /** Why the saga has to be cancelled if its pivot fails. */
  #afterPivot: string | undefined
  #hasProgress: boolean
  #settled = false
  #over = false
  #yielding = false
  #parkTimer: NodeJS.Timeout | undefined
  #deadlineTimer: NodeJS.Timeout | undefined
  /** Counts events, so that a call notices those that arrived while it read from the store. */
  pokes = 0
  /** Set by a dry run. */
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
    for (const call of found.calls) {
      this.#calls.set(call.position, call)
      this.#lastOrder = Math.max(this.#lastOrder, call.beginOrder)
      if (call.kind === 'pivot' && call.stage === STAGE.begun) this.#pivot = 'begun'
      if (call.kind === 'confirm' || (call.kind === 'pivot' && call.outcome === 'done'))
        this.#pivot = 'passed'
    }
    this.#unasked = new Set(found.calls.filter(isOfCode).map((call) => call.position))
    this.#hasProgress = row.crashes === 0
    this.mail = new Mailbox(found.signals, found.calls)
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

  /** Fires when the saga has to compensate, or when the run is over. */
  get abort(): AbortSignal {
    return this.#root.signal
  }

  /** Why the saga compensates, if that was decided. */
  get compensation(): Cause | undefined {
    const row = this.#calls.get(COMPENSATE)
    return row === undefined ? this.#cancelled : (JSON.parse(row.result ?? '{}') as Cause)
  }

  get pivotPassed(): boolean {
    return this.#pivot === 'passed' && !this.#calls.has(COMPENSATE)
  }

  // --- rows --------------------------------------------------------------------------------------------------------

  get calls(): Iterable<CallRow> {
    return this.#calls.values()
  }

  get callCount(): number {
    return this.#calls.size
  }

  call(position: string): CallRow | undefined {
    return this.#calls.get(position)
  }

  /** Returns the row of the call at this position, for the code that is being replayed. */
  ask(position: string): CallRow | undefined {
    this.#unasked.delete(position)
    return this.#calls.get(position)
  }

  /** The code of this branch has ended. Returns false, and the saga is stuck, if the code did not make a recorded call. */
  checkAsked(path: string): boolean {
    for (const position of this.#unasked) {
      if (!position.startsWith(path)) continue
      const { kind, step, stage } = this.#calls.get(position) as CallRow
      if (stage >= STAGE.compensated) continue
      const place = path === '' ? 'the end of the code' : `the end of branch "${path.slice(0, -1)}"`
      this.codeChanged(
        new HoldfastError('SAGA_CHANGED', {
          sagaId: this.id,
          place,
          recorded: `${kind} "${step}"`,
          called: 'no such call',
        }),
      )
      return false
    }
    return true
  }

  nextOrder(): number {
    this.#lastOrder += 1
    return this.#lastOrder
  }

  /** Writes the row with the next commit. */
  put(row: CallRow): CallRow {
    this.#calls.set(row.position, row)
    const share = this.writer.share()
    share.calls.set(row.position, row)
    if (row.stage === STAGE.begun) return row
    this.#noteProgress(share)
    if (this.#attempts.has(row.position))
      share.durable.then(
        () => this.#attempts.delete(row.position),
        () => {},
      )
    return row
  }

  /** Takes over a row that a transaction of its own has written. */
  adopt(row: CallRow): CallRow {
    this.#calls.set(row.position, row)
    this.writer.wrote(row, [])
    this.#attempts.delete(row.position)
    this.#noteProgress()
    return row
  }

  #noteProgress(share?: PendingWrites): void {
    if (this.env.alwaysReplay) this.#yielding = true
    if (this.#hasProgress) return
    this.#hasProgress = true
    const { change } = share ?? this.writer.share()
    if (change === undefined) (share ?? this.writer.share()).change = this.#change({}) // resets the number of crashes
  }

  /** Statements that commit together with the rows that were put last. */
  beside(work: PendingWrites['beside'][number]): void {
    this.writer.share().beside.push(work)
  }

  startWith(start: NonNullable<PendingWrites['start']>): Promise<void> {
    const share = this.writer.share()
    share.start = start
    return share.durable
  }

  /** Resolves when everything that was put is durable. Everything that led to an effect must be, before the effect begins. */
  async durable(): Promise<void> {
    try {
      await this.writer.durable()
    } catch (error) {
      this.#onRejected(error)
    }
    if (this.#over) await never()
  }

  /** Retries a statement of the runner until the run has ended. Its errors must not reach the saga's code, which would act on them. */
  async persist<T>(what: string, work: () => Promise<T>): Promise<T> {
    const { log, store } = this.env
    for (let failures = 1; !this.#over; failures++) {
      try {
        const value = await work()
        if (!this.#over) return value
      } catch (error) {
        log.warn(`could not ${what}; retrying`, { saga: this.id, error })
        await store.clock.sleep(backoffMs(failures, { baseMs: 20, capMs: 1_000 }, store.clock))
      }
    }
    return never()
  }

  get author() {
    return this.writer.author
  }

  #change(change: Partial<SagaChange>): SagaChange {
    const state: SagaState = this.#calls.has(COMPENSATE) ? 'undoing' : 'running'
    return { state, held: true, dueAtMs: null, endedAtMs: null, output: null, reason: null, ...change }
  }

  // --- what runs and waits -----------------------------------------------------------------------------------------

  enter(): void {
    this.#activity.enter()
  }

  leave(): void {
    this.#activity.leave()
  }

  /** Waits until the time, or until something has happened. Rejects with the signal's reason. The saga may be parked meanwhile. */
  async wait(untilMs: number | undefined, what: string, signal: AbortSignal): Promise<void> {
    if (this.#over) return never()
    try {
      await this.#activity.wait(untilMs, what, signal)
    } catch (error) {
      if (this.#over) return never()
      throw error
    }
    if (this.#over) return never()
  }

  /** Awaits other calls of the saga. The caller is not active meanwhile, so the saga may be parked. */
  async pause<T>(others: Promise<T>): Promise<T> {
    this.leave()
    try {
      return await others
    } finally {
      this.enter()
    }
  }

  /** Whether calls are active or waiting, except the caller's. */
  get hasCalls(): boolean {
    return this.#activity.hasOthers
  }

  /** Resolves when only the caller is active. */
  quiet(): Promise<void> {
    return this.#activity.quiet()
  }

  /** Remembers the attempt, in case this run loses its lease before the result is durable. */
  keep(position: string, attempt: Promise<unknown>): void {
    this.#attempts.set(position, attempt)
    attempt.catch(() => {
      if (this.#attempts.get(position) === attempt) this.#attempts.delete(position)
    })
  }

  /** The attempt ignores its signal. If it ends in this process after its compensation, it is compensated again. */
  abandon(position: string, running: Promise<unknown>): void {
    this.env.log.warn('an attempt ignores its signal', {
      saga: this.id,
      step: this.#calls.get(position)?.step,
    })
    abandonAttempt(this.row.incarnation, position, running)
  }

  #onQuiet(): void {
    if (this.#yielding) {
      void this.park(this.env.nowMs())
      return
    }
    const activity = this.#activity
    if (!activity.isWaiting) return // the code awaits something of its own
    activity.becomeIdle()
    this.#setIdle(true)
    const { parkAfterMs } = this.env
    const { dueMs } = activity
    if (dueMs !== undefined && dueMs - this.env.nowMs() <= parkAfterMs) return
    this.#parkTimer = setTimeout(() => {
      if (activity.idle && !this.#over) void this.park(dueMs)
    }, parkAfterMs)
  }

  #setIdle(idle: boolean): void {
    clearTimeout(this.#parkTimer)
    this.env.onIdle(this, idle)
  }

  /** Stops before the next call begins, and parks the saga there. */
  yield(): void {
    this.#yielding = true
    if (this.idle && !this.#over) void this.park(this.env.nowMs())
  }

  /** Never returns if nothing new may begin here, because the saga is being parked. */
  async mayBegin(): Promise<void> {
    if (this.#over || this.env.dry) await never()
    if (!this.#yielding) return
    this.leave()
    await never()
  }

  /** True if the saga is being parked instead of continuing its compensation. */
  mustPark(): boolean {
    if (!this.#yielding || this.env.alwaysReplay) return false
    void this.park(this.env.nowMs())
    return true
  }

  // --- how a run ends ----------------------------------------------------------------------------------------------

  /** Writes the saga's own row. The run leaves memory only after that. */
  async #leaveWith(change: SagaChange, ended: SagaEnd | undefined): Promise<boolean> {
    this.#stop()
    try {
      // The row that starts the saga and the one that ends it cannot be written by one statement.
      for (let share = this.writer.share(); ; share = this.writer.share()) {
        if (share.start === undefined) {
          share.change = change
          share.shared = this.env.besideLeaving(this, change.state)
          await share.durable
          break
        }
        await share.durable
      }
    } catch (error) {
      if (isLost(error)) this.#forget(error)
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
    const hasDeadline = deadlineAtMs !== null && this.#pivot === 'ahead' && this.compensation === undefined
    const earliest = Math.min(dueAtMs ?? Infinity, hasDeadline ? deadlineAtMs : Infinity)
    const reason = this.#activity.reason
    await this.#leaveWith(
      this.#change({ held: false, dueAtMs: earliest === Infinity ? null : Math.floor(earliest), reason }),
      undefined,
    )
  }

  async end(ended: SagaEnd): Promise<void> {
    if (this.#over) return
    await this.#leaveWith({ ...ended, held: false, dueAtMs: null, endedAtMs: this.env.nowMs() }, ended)
  }

  /** An operator has to decide about the saga. `position` is the call that failed. */
  stuck(error: unknown, at: { readonly position: string; readonly phase: AttemptPhase } | undefined): void {
    if (this.#over) return
    const record = describeThrown(error)
    const step = at && this.#calls.get(at.position)?.step
    const call = at?.phase === 'do' ? `step "${step}"` : `${at?.phase} of step "${step}"`
    const message = at === undefined ? record.message : `${call} failed: ${record.message}`
    const reason: StuckReason = { ...record, message, ...at }
    // Other calls may be in flight. They may have their effect, although their results are not recorded any more.
    for (const call of this.#inFlight())
      if (call.position !== at?.position)
        this.put({ ...call, attempts: call.attempts + 1, outcome: 'failed' })
    void this.#leaveStuck(reason)
    this.#root.abort(error)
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

  /** The database rejects data of the saga. A writer of its own records that, because the saga's writer accepts no more. */
  async #writeStuck(record: ErrorRecord): Promise<void> {
    const reason = JSON.stringify(record)
    const share = this.env.journal.writer(this.author).share()
    share.change = this.#change({ state: 'stuck', held: false, reason })
    share.shared = this.env.besideLeaving(this, 'stuck')
    share.beside.push((tx) => markUnknown(tx, [this.row.incarnation]))
    this.env.log.error('saga is stuck', { saga: this.id, reason: record.message })
    await share.durable.then(
      () => this.env.onOver(this, { state: 'stuck', output: null, reason }),
      (error) => this.#forget(error),
    )
  }

  /** A write was rejected. */
  #onRejected(error: unknown): void {
    if (this.#over) return
    if (isLost(error)) this.lose(error)
    else {
      this.#stop()
      this.#root.abort(error)
      void this.#writeStuck(describeThrown(error))
    }
  }

  /** The lease is lost, or the saga exists already. The next holder of the partition continues. */
  lose(reason: unknown): void {
    if (this.#over) return
    this.#stop()
    this.#root.abort(reason)
    this.#forget(reason)
  }

  #forget(reason: unknown): void {
    this.#keepAttempts()
    // If the store has lost the saga, this line is the only record of its calls.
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
    return [...this.#calls.values()].filter(
      ({ stage, position }) => stage === STAGE.begun && this.#attempts.has(position),
    )
  }

  #keepAttempts(): void {
    for (const [position, attempt] of this.#attempts) keepAttempt(this.row.incarnation, position, attempt)
  }

  #stop(): void {
    this.#over = true
    this.settle()
    this.#activity.stop()
  }

  // --- cancellation and the pivot ----------------------------------------------------------------------------------

  /** Lets everything that waits check again. */
  poke(): void {
    this.pokes += 1
    this.#activity.poke()
  }

  /** Cancels the saga, unless it has passed its pivot or already compensates. */
  cancel(why: string): void {
    if (this.#pivot === 'begun') this.#afterPivot ??= why
    if (this.#pivot !== 'ahead' || this.compensation !== undefined || this.#settled) return
    const error = new HoldfastError('SAGA_CANCELLED', { sagaId: this.id, reason: why })
    this.#cancelled = { kind: 'cancelled', error: describeThrown(error) }
    this.#root.abort(error)
  }

  /** The outcome of a pivot must become known, so nothing cancels the saga until then. */
  beginPivot(): void {
    this.#pivot = 'begun'
  }

  endPivot(isPassed: boolean): void {
    this.#pivot = isPassed ? 'passed' : 'ahead'
    if (!isPassed && this.#afterPivot !== undefined) this.cancel(this.#afterPivot)
  }

  armDeadline(deadlineAtMs: number): void {
    const leftMs = deadlineAtMs - this.env.nowMs()
    if (leftMs <= 0) this.cancel('it ran out of its time')
    else if (leftMs < 2_147_483_647)
      this.#deadlineTimer = setTimeout(() => this.cancel('it ran out of its time'), leftMs)
  }

  /** Aborts all attempts and waits. */
  stopSteps(reason: unknown): void {
    this.#root.abort(reason)
  }

  /** The code has ended, so nothing cancels or parks the saga any more. */
  settle(): void {
    this.#settled = true
    clearTimeout(this.#parkTimer)
    clearTimeout(this.#deadlineTimer)
  }

  /** Decides that the saga compensates. From now on no new call begins, also on replay. */
  compensate(cause: Cause): void {
    if (this.#calls.has(COMPENSATE)) return
    this.put(this.#decision(COMPENSATE, 'compensate', JSON.stringify(cause)))
    const share = this.writer.share()
    if (share.start === undefined) share.change = this.#change({ reason: cause.error.message })
  }

  /** Decides that the saga confirms what it tried, so that it cannot be cancelled any more. */
  confirm(): void {
    if (this.#pivot === 'passed') return
    this.#pivot = 'passed'
    this.put(this.#decision('#confirm', 'confirm', null))
  }

  #decision(position: string, kind: CallRow['kind'], result: string | null): CallRow {
    const nowMs = this.env.nowMs()
    return {
      position,
      beginOrder: this.nextOrder(),
      stage: STAGE.settled,
      kind,
      step: '',
      inputHash: null,
      idsDrawn: 0,
      outcome: 'done',
      result,
      error: null,
      attempts: 0,
      failures: 0,
      dueAtMs: null,
      beganAtMs: nowMs,
      settledAtMs: nowMs,
      finishedAtMs: null,
      caller: null,
    }
  }

  codeChanged(error: HoldfastError<'SAGA_CHANGED'>): void {
    this.changed ??= error
    if (!this.env.dry) this.stuck(error, undefined)
  }
}

const LOGGED_CALLS_MAX = 20
const COMPENSATE = '#compensate'

function isOfCode({ kind }: CallRow): boolean {
  return kind !== 'compensate' && kind !== 'confirm'
}

function isLost(error: unknown): boolean {
  const { code } = (error ?? {}) as { code?: string }
  return (
    code === 'STALE_EPOCH' ||
    code === 'LEASE_LOST' ||
    error instanceof AheadOfStore ||
    error instanceof AlreadyStarted ||
    error instanceof Unanswered
  )
}
