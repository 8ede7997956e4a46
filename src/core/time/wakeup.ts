/** Wakes a sleeping loop. If the loop is busy during `notify`, its next `wait` returns immediately. */
export class Wakeup {
  #isNotified = false
  #waiter: (() => void) | undefined

  notify(): void {
    this.#isNotified = true
    this.#waiter?.()
  }

  /** Resolves after `ms`, or earlier if `notify` is called or `signal` aborts. Never rejects. */
  async wait(ms: number, signal?: AbortSignal): Promise<void> {
    if (!this.#isNotified && !signal?.aborted) {
      await new Promise<void>((resolve) => {
        const wake = (): void => {
          clearTimeout(timer)
          signal?.removeEventListener('abort', wake)
          this.#waiter = undefined
          resolve()
        }
        const timer = setTimeout(wake, Math.max(0, ms))
        signal?.addEventListener('abort', wake, { once: true })
        this.#waiter = wake
      })
    }
    this.#isNotified = false
  }
}
