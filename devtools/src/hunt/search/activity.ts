import { setTimeout as delay } from 'node:timers/promises'

/** After an uncaught error, a request that sends no SQL for this long is assumed never to respond. */
const SILENCE_TIMEOUT_MS = 500
const SILENCE_POLL_INTERVAL_MS = 50
/** Not every change triggers `notify`, so a waiting caller also rechecks its condition at this interval. */
const RECHECK_INTERVAL_MS = 100

/** Tracks the protocol messages that one copy of the application has in progress, and lets callers wait for a change. */
export class Activity {
  /** When the last statement arrived. */
  lastStatementMs = 0
  #lastReplyMs = 0
  #messagesInProgress = 0
  readonly #waiters: (() => void)[] = []

  /** True while a message is being handled. Suspended messages do not count. */
  get isBusy(): boolean {
    return this.#messagesInProgress > 0
  }

  beginMessage(): void {
    this.#messagesInProgress += 1
  }

  /** Marks a message as paused, so that it no longer counts toward `isBusy`. Call `beginMessage` when it resumes. */
  suspendMessage(): void {
    this.#messagesInProgress -= 1
    this.notify()
  }

  endMessage(): void {
    this.#messagesInProgress -= 1
    this.#lastReplyMs = performance.now()
    this.notify()
  }

  notify(): void {
    for (const wake of this.#waiters.splice(0)) wake()
  }

  /** Resolves when the application has done something, or after `timeoutMs`. */
  changed(timeoutMs = RECHECK_INTERVAL_MS): Promise<void> {
    return new Promise((resolve) => {
      const timer = setTimeout(resolve, timeoutMs)
      this.#waiters.push(() => resolve(clearTimeout(timer)))
    })
  }

  /** Resolves when the application has neither sent a statement nor waited for one for `SILENCE_TIMEOUT_MS`. */
  async untilSilent(): Promise<void> {
    const beganMs = performance.now()
    while (this.isBusy || performance.now() - Math.max(beganMs, this.#lastReplyMs) < SILENCE_TIMEOUT_MS)
      await delay(SILENCE_POLL_INTERVAL_MS)
  }
}
