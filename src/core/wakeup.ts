/** Wakes a loop. `wait` returns at the first `ring` since the previous `wait`, or after `ms`. */
export class Wakeup {
  #rung = false
  #waiter: (() => void) | undefined

  ring(): void {
    this.#rung = true
    this.#waiter?.()
  }

  /** Resolves early if the bell rings or `signal` fires. Never rejects. */
  async wait(ms: number, signal?: AbortSignal): Promise<void> {
    if (!this.#rung && !signal?.aborted) {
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
    this.#rung = false
  }
}
