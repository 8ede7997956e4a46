import { HoldfastError } from '../../core/errors/errors.ts'
import { AheadOfStore, type JournalWriter } from '../journal/journal.ts'
import type { CallRow, WorkRow } from '../rows/rows.ts'
import { CANCEL, readUnreadOf, type Signal } from '../rows/signals.ts'
import { never } from './active-calls.ts'
import type { Cancellation, Subject } from './cancellation.ts'
import { CAUGHT_UP, REPLAYED, type TimelineEvent } from './event-queue.ts'
import { Mailbox } from './mailbox.ts'
import type { RecordedCalls } from './recorded-calls.ts'
import { retryStatement } from './retry-statement.ts'
import type { Reversal } from './reversal.ts'
import type { RunActivity } from './run-activity.ts'
import type { RunEffects } from './run-effects.ts'
import type { RunEnvironment } from './run-environment.ts'
import { Timeline } from './timeline.ts'

/** The members of `WorkRun` that this file needs. */
interface Run {
  readonly id: string
  readonly row: WorkRow
  readonly env: RunEnvironment
  readonly effects: RunEffects<Run>
  readonly over: boolean
  readonly subject: Subject
  readonly calls: RecordedCalls
  readonly writer: JournalWriter
  readonly activity: RunActivity
  readonly cancellation: Cancellation
  receive(signals: readonly Signal[]): void
  lose(reason: unknown): void
}

/**
 * The state that a run rebuilds by replaying its journal: the order of events, the signals, and the
 * compensations. A job needs it too if it is retried or cancelled, or runs its `onFailure`.
 */
export class RunReplay {
  /** Maps the position of each call to its compensation and confirmation. */
  readonly reversals = new Map<string, Reversal>()
  /** The compensations that this run has started, by position. */
  readonly compensations = new Map<string, Promise<boolean>>()
  readonly #run: Run
  /** The journal as the claim has loaded it. */
  readonly #loaded: readonly CallRow[]
  #mailbox: Mailbox | undefined
  #timeline: Timeline | undefined
  /** The mailbox has all signals that were committed before this time. */
  #signalsReadAtMs = 0
  #hasHeldBackCall = false
  #changed: HoldfastError<'SAGA_CHANGED'> | undefined

  constructor(run: Run, loaded: readonly CallRow[]) {
    this.#run = run
    this.#loaded = loaded
  }

  get mailbox(): Mailbox {
    this.#mailbox ??= new Mailbox(this.#loaded)
    return this.#mailbox
  }

  get timeline(): Timeline {
    if (this.#timeline !== undefined) return this.#timeline
    const run = this.#run
    this.#timeline = new Timeline(this.#loaded, {
      enter: () => run.activity.enter(),
      leave: () => run.activity.leave(),
      readSignalsUntil: (atMs) =>
        this.mailbox.waiters > 0 && atMs > this.#signalsReadAtMs ? this.#readSignals(atMs) : undefined,
      onBlocked: (blocked) => this.replayBlocked(blocked),
    })
    if (run.over) this.#timeline.stop()
    return this.#timeline
  }

  stop(): void {
    this.#timeline?.stop()
  }

  // --- the order of events ---------------------------------------------------------------------------------

  /** Resolves when the timeline reaches this event, or when the event's signal has aborted. */
  turn(event: TimelineEvent): Promise<void> {
    return this.#run.activity.pause(new Promise((resolve) => this.timeline.add(event, resolve)))
  }

  /**
   * Resolves if a call is allowed to begin, or if `signal` has aborted. Never settles if the run has ended,
   * if the item is about to be parked, or in a dry run.
   */
  async mayBegin(after: typeof REPLAYED | typeof CAUGHT_UP, signal: AbortSignal): Promise<void> {
    const run = this.#run
    if (after === CAUGHT_UP || this.timeline.awaited !== undefined) await this.turn({ atMs: after, signal })
    if (run.over) await never()
    if (signal.aborted) return
    return run.effects.admitCall(run)
  }

  /** Leaves a call to the item's next run, because the item is about to be parked. */
  holdBackCall(): Promise<never> {
    this.#hasHeldBackCall = true
    // Release no further events, because they could overtake the outcome of this call.
    this.timeline.freeze()
    this.#run.activity.leave()
    return never()
  }

  get hasHeldBackCall(): boolean {
    return this.#hasHeldBackCall
  }

  // --- signals ---------------------------------------------------------------------------------------------

  get isCancelRequested(): boolean {
    return this.#mailbox?.peek(CANCEL) !== undefined
  }

  get unreadSignals(): Iterable<Signal> {
    return this.#mailbox?.unread() ?? []
  }

  /**
   * Puts the signals into the mailbox. A cancellation is also added to the timeline, so that it takes effect
   * in order with other events.
   */
  accept(signals: readonly Signal[]): void {
    // A signal that was marked as read is older than the claim, which is a precondition already.
    this.#run.writer.dependOn(this.mailbox.put(signals).filter(({ isUnread }) => isUnread))
    for (const { name, sentAtMs } of signals) {
      if (name !== CANCEL) continue
      const atMs = this.timeline.isClosed ? REPLAYED : sentAtMs
      this.timeline.add({ atMs }, () => this.#run.cancellation.request('cancellation'))
    }
  }

  /**
   * Loads the cancellation because of which the store has rejected a write. Never settles if a failover has lost that
   * cancellation since, because the item is then loaded again.
   */
  async loadCancellation(): Promise<void> {
    const run = this.#run
    if (this.isCancelRequested) return
    run.receive(
      await retryStatement(run, 'read signals', () => readUnreadOf(run.env.store, run.row.incarnation)),
    )
    if (!this.isCancelRequested) run.lose(new AheadOfStore())
    if (run.over) await never()
  }

  async #readSignals(untilMs: number): Promise<void> {
    const run = this.#run
    const readAtMs = Math.max(untilMs, run.env.nowMs())
    const signals = await retryStatement(run, 'read signals', async () => {
      for (const collect of this.mailbox.replySources) await collect(untilMs)
      return readUnreadOf(run.env.store, run.row.incarnation)
    })
    this.#signalsReadAtMs = readAtMs
    if (signals.length > 0) run.receive(signals)
  }

  // --- code that does not match the journal ----------------------------------------------------------------

  /** The first mismatch between the code and the journal. `checkUpgrade` reports it. */
  get changed(): HoldfastError<'SAGA_CHANGED'> | undefined {
    return this.#changed
  }

  /**
   * Checks that a finished branch has replayed all its recorded calls. If the code skipped a call, reports
   * the mismatch and returns false.
   */
  checkReplayed(path: string, options?: { isNested: boolean }): boolean {
    const skipped = this.#run.calls.firstUnreplayed(path, options)
    if (skipped === undefined) return true
    const place = path === '' ? 'the end of the code' : `the end of branch "${path.slice(0, -1)}"`
    this.codeChanged(place, `${skipped.kind} "${skipped.step}"`, 'no such call')
    return false
  }

  /**
   * Reports a mismatch: the journal says that the code received this call's outcome next, but the code waits
   * for something else.
   */
  replayBlocked({ kind, step }: CallRow): void {
    this.codeChanged('the order of its calls', `${kind} "${step}" finishes next`, 'waits for another call')
  }

  /**
   * Reports that the code does not match the journal, and parks the item. Another process may have the
   * matching code.
   */
  codeChanged(place: string, recorded: string, called: string): void {
    const run = this.#run
    const error = new HoldfastError('SAGA_CHANGED', { ...run.subject, place, recorded, called })
    this.#changed ??= error
    run.effects.awaitMatchingCode(run, error)
  }
}
