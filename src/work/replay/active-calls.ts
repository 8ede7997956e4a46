import { whenAborted } from '../../core/time/abort.ts'
import type { Wait } from '../rows/states.ts'

/** Never resolves. The code that awaits it is abandoned and garbage-collected. */
export const never = <T>(): Promise<T> => new Promise<T>(() => {})

interface WaitingCall {
  readonly untilMs: number | undefined
  /** What the call waits for. Undefined if it is only waiting for a free slot of the runner. */
  readonly what: Wait | undefined
  timer: NodeJS.Timeout | undefined
  resume(): void
}

interface ActivityEvents {
  nowMs(): number
  /** Called when no call of the item has been active for one turn of the event loop. */
  onQuiet(): void
  /** Called when a call becomes active again after `becomeIdle`. */
  onBusy(): void
}

/**
 * Tracks which calls of one item are active and which are waiting. An item can be parked only if none of its
 * calls is active.
 */
export class ActiveCalls {
  readonly #events: ActivityEvents
  readonly #waits = new Set<WaitingCall>()
  /**
   * The waits that only one signal can end, by its name, and all the others. A saga can await thousands of children,
   * and the end of one must not cost a look at the rest.
   */
  readonly #bySignal = new Map<string, WaitingCall>()
  readonly #others = new Set<WaitingCall>()
  #busy = 0
  #idle = false
  #isCheckScheduled = false
  #stopped = false
  #onQuiet: (() => void)[] = []

  constructor(events: ActivityEvents) {
    this.#events = events
  }

  get idle(): boolean {
    return this.#idle
  }

  /** True if the item has an active or waiting call besides the current call. */
  get hasOthers(): boolean {
    return this.#busy > 1 || this.#waits.size > 0
  }

  get isWaiting(): boolean {
    return this.#waits.size > 0
  }

  get waits(): Wait[] {
    return [...this.#waits].flatMap(({ what }) => what ?? [])
  }

  get firstWait(): Wait | undefined {
    return this.#waits.values().find(({ what }) => what !== undefined)?.what
  }

  /** True if a call waits for the end of a child. */
  get awaitsChild(): boolean {
    return this.#bySignal.size > 0
  }

  /** The earliest time at which a wait expires. Undefined if no wait has a timeout. */
  get dueMs(): number | undefined {
    const dues = [...this.#others].flatMap((wait) => wait.untilMs ?? [])
    return dues.length > 0 ? Math.min(...dues) : undefined
  }

  enter(): void {
    if (this.#stopped) return
    this.#busy += 1
    if (!this.#idle) return
    this.#idle = false
    this.#events.onBusy()
  }

  leave(): void {
    if (this.#stopped) return
    this.#busy -= 1
    if (this.#busy <= 1) for (const resolve of this.#onQuiet.splice(0)) resolve()
    this.check()
  }

  /** Emits `onQuiet` if no call is active in the next turn of the event loop. */
  check(): void {
    if (this.#busy > 0 || this.#isCheckScheduled) return
    this.#isCheckScheduled = true
    setImmediate(() => {
      this.#isCheckScheduled = false
      if (this.#busy === 0 && !this.#idle && !this.#stopped) this.#events.onQuiet()
    })
  }

  /** Resolves when only the current call is active. */
  async quiet(): Promise<void> {
    while (this.#busy > 1) await new Promise<void>((resolve) => this.#onQuiet.push(resolve))
  }

  becomeIdle(): void {
    this.#idle = true
  }

  /**
   * Waits until `untilMs` or until `wake` is called. A wait for `childSignal` has no timeout, and ends only if `wake` names
   * that signal. The call does not count as active during the wait.
   * @throws the signal's reason if the signal aborts
   */
  async wait(
    untilMs: number | undefined,
    what: Wait | undefined,
    signal: AbortSignal,
    childSignal?: string,
  ): Promise<void> {
    signal.throwIfAborted()
    const wait: WaitingCall = { untilMs, what, timer: undefined, resume: () => {} }
    let unlink!: () => void
    const woken = new Promise<void>((resolve, reject) => {
      wait.resume = resolve
      unlink = whenAborted(signal, () => reject(signal.reason))
      if (untilMs !== undefined) {
        const leftMs = Math.max(0, untilMs - this.#events.nowMs())
        wait.timer = setTimeout(resolve, Math.min(2_147_483_647, leftMs))
      }
    })
    this.#waits.add(wait)
    if (childSignal === undefined) this.#others.add(wait)
    else this.#bySignal.set(childSignal, wait)
    this.leave()
    try {
      await woken
    } finally {
      clearTimeout(wait.timer)
      this.#waits.delete(wait)
      if (childSignal === undefined) this.#others.delete(wait)
      else this.#bySignal.delete(childSignal)
      unlink()
      this.enter()
    }
  }

  /** Ends the waits, so that each waiting call checks its condition again. */
  wake(signals: readonly string[]): void {
    if (!this.isWaiting) return
    // Even if no call is ready, the item must decide anew whether it can be parked.
    this.enter()
    for (const { resume } of [...this.#others]) resume()
    for (const name of signals) this.#bySignal.get(name)?.resume()
    this.leave()
  }

  /** Clears the timers and stops emitting events. */
  stop(): void {
    this.#stopped = true
    for (const wait of this.#waits) clearTimeout(wait.timer)
  }
}
