/**
 * Decides when a run releases its *slot* under the runner's `concurrency` limit, and when its item is
 * *parked*. A parked item is written back to the store and removed from memory until it is due or an event
 * arrives.
 *
 * States:
 * - active: at least one call is working. The run has a slot.
 * - idle: all calls are waiting. A timer or an event makes the run active again. If that does not happen
 *   within `parkDelayMs`, the item is parked. A large parent waits longer, see `#parkDelayMs`.
 *   It is also parked if its next attempt finds no free slot.
 * - yielding: the runner is stopping, or the kind is paused. Active calls finish, no new call begins, and
 *   then the item is parked.
 */
import type { Wait } from '../rows/states.ts'
import { ActiveCalls, never } from './active-calls.ts'
import type { RunEnvironment } from './run-environment.ts'

/** The members of `WorkRun` that this file needs. */
interface Run {
  readonly env: RunEnvironment
  readonly over: boolean
  readonly row: { readonly startedAtMs: number }
  readonly calls: { readonly size: number }
  readonly attempts: { readonly awaitsLateOutcome: boolean }
  park(dueAtMs: number | undefined): Promise<void>
}

/** How often an item that cannot be parked looks for a free slot. */
const SLOT_POLL_MS = 50

/** A parent is *large* from this many calls on. Its replay then costs more than the run of a child. */
const LARGE_PARENT_CALLS = 100
const STAY_MS = { perCall: 10, max: 2 ** 31 - 1 }
/** Limits the memory of the idle large parents that one process keeps. */
const STAYING_CALLS_MAX = 50_000
let stayingCalls = 0

export class RunActivity {
  readonly #run: Run
  readonly #calls: ActiveCalls
  #idle = false
  /** True while the run's journal write waits for a row lock. */
  #isBlocked = false
  #lacksSlot = false
  #yielding = false
  #parkTimer: NodeJS.Timeout | undefined
  /** This run's share of `stayingCalls`. */
  #stayingCalls = 0
  #wakeCount = 0

  constructor(run: Run) {
    this.#run = run
    this.#calls = new ActiveCalls({
      nowMs: () => run.env.nowMs(),
      onQuiet: () => this.#onQuiet(),
      onBusy: () => this.#onActivity(),
    })
  }

  /** True if the run has no slot, because its calls wait or have ended, or its journal waits for a lock. */
  get idle(): boolean {
    return this.#idle
  }

  /**
   * True if the runner has asked the run to stop. False under `alwaysReplay`, where a run yields after each
   * call although nobody has asked it to stop.
   */
  get isYielding(): boolean {
    return this.#yielding && !this.#run.env.alwaysReplay
  }

  /**
   * False if the item must be parked before its next call begins. Unlike `isYielding`, this also covers
   * `alwaysReplay`.
   */
  get mayBeginCall(): boolean {
    return !this.#yielding
  }

  /** Counts wake-ups, so that a call can detect an event that arrived while it was reading from the store. */
  get wakeCount(): number {
    return this.#wakeCount
  }

  /** What the waiting calls wait for. */
  get waits(): Wait[] {
    return this.#calls.waits
  }

  /** True if the item has an active or waiting call besides the current call. */
  get hasOtherCalls(): boolean {
    return this.#calls.hasOthers
  }

  // --- active and waiting calls ----------------------------------------------------------------------------

  enter(): void {
    this.#calls.enter()
  }

  leave(): void {
    this.#calls.leave()
  }

  /**
   * Waits until `untilMs` or until an event arrives. The item may be parked during the wait. If `childSignal`
   * is given, only the event with that name ends the wait.
   * @throws the signal's reason if the signal aborts
   */
  async wait(
    untilMs: number | undefined,
    what: Wait | undefined,
    signal: AbortSignal,
    childSignal?: string,
  ): Promise<void> {
    if (this.#run.over) return never()
    try {
      await this.#calls.wait(untilMs, what, signal, childSignal)
    } catch (error) {
      if (this.#run.over) return never()
      throw error
    }
    if (this.#run.over) return never()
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

  /** Resolves when only the current call is active. */
  quiet(): Promise<void> {
    return this.#calls.quiet()
  }

  /** Wakes the waiting calls, so that they check their conditions again. `signals` are the names of new events. */
  wake(signals: readonly string[] = []): void {
    this.#wakeCount += 1
    this.#calls.wake(signals)
  }

  // --- the slot --------------------------------------------------------------------------------------------

  setBlocked(isBlocked: boolean): void {
    this.#isBlocked = isBlocked
    this.#reportIdle()
  }

  giveUpSlot(): void {
    this.#setIdle(true)
  }

  /**
   * Resolves when the run has a slot again after a wait, or when `signal` has aborted. If its runner has
   * none, the item is parked, so that any runner can claim it.
   */
  async regainSlot(signal: AbortSignal): Promise<void> {
    this.#reportIdle()
    while (this.#idle && !signal.aborted) {
      this.#lacksSlot = true
      await this.wait(this.#run.env.nowMs() + SLOT_POLL_MS, undefined, signal).catch(() => {})
      this.#reportIdle()
    }
    this.#lacksSlot = false
  }

  #onActivity(): void {
    this.cancelParking()
    this.#reportIdle()
  }

  #reportIdle(): void {
    if (this.#calls.idle || this.#isBlocked) this.#setIdle(true)
    else if (this.#idle && !this.#run.over && this.#run.env.hasFreeSlot()) this.#setIdle(false)
  }

  #setIdle(idle: boolean): void {
    if (this.#idle === idle) return
    this.#idle = idle
    this.#run.env.onIdle(idle)
  }

  // --- parking ---------------------------------------------------------------------------------------------

  /** Asks the item to stop. The item is parked before its next call begins. */
  yield(): void {
    this.#yielding = true
    if (this.#calls.idle) this.#parkNow()
    else this.#calls.check()
  }

  /**
   * Like `yield`, for use inside an active call. It only records the request, which the run acts on when that
   * call has finished.
   */
  yieldAfterCall(): void {
    this.#yielding = true
  }

  /** If the item was asked to stop (see `yield`), parks it and returns true. Called between compensations. */
  parkIfYielding(): boolean {
    if (!this.isYielding) return false
    this.#parkNow()
    return true
  }

  /** Clears the timer that would park an idle item. */
  cancelParking(): void {
    clearTimeout(this.#parkTimer)
    stayingCalls -= this.#stayingCalls
    this.#stayingCalls = 0
  }

  stop(): void {
    this.cancelParking()
    this.#calls.stop()
  }

  /** Parks the item so that it is due at once. */
  #parkNow(): void {
    void this.#run.park(this.#run.env.nowMs())
  }

  #onQuiet(): void {
    const run = this.#run
    const calls = this.#calls
    if (this.#yielding) {
      this.#parkNow()
      return
    }
    if (!calls.isWaiting) return // the code awaits a promise that is not a saga call
    calls.becomeIdle()
    this.#onActivity()
    if (run.attempts.awaitsLateOutcome) return
    if (this.#lacksSlot) {
      this.#parkNow()
      return
    }
    const { parkDelayMs } = run.env
    const { dueMs } = calls
    if (dueMs !== undefined && dueMs - run.env.nowMs() <= parkDelayMs) return
    // An item that waits for a retry is parked at once. Keeping it in memory would gain nothing, because no
    // event shortens the delay. And an operator can retry or skip the call only while the item is parked.
    const delayMs = calls.firstWait?.for === 'retry' ? 0 : this.#parkDelayMs()
    this.#parkTimer = setTimeout(() => {
      if (calls.idle && !run.over) void run.park(dueMs)
    }, delayMs)
  }

  /**
   * Each child that ends would replay a parked parent, so a large parent stays in memory for as long as it has existed.
   * Its age then doubles between two replays, however slowly its children finish.
   */
  #parkDelayMs(): number {
    const { env, row, calls } = this.#run
    const { size } = calls
    const stays = env.parkDelayMs > 0 && size >= LARGE_PARENT_CALLS && this.#calls.awaitsChild
    if (!stays || stayingCalls + size > STAYING_CALLS_MAX) return env.parkDelayMs
    this.#stayingCalls = size
    stayingCalls += size
    return Math.min(
      STAY_MS.max,
      Math.max(env.parkDelayMs, size * STAY_MS.perCall, env.nowMs() - row.startedAtMs),
    )
  }
}
