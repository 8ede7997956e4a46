/**
 * Finds the promises of a saga's own code that reject with the error of a saga call, and have no handler. An
 * example is `items.forEach(async (item) => await s.step(…))`. Such an unhandled rejection would crash the
 * process. The next worker would then replay the saga and crash as well.
 *
 * Holdfast has no reference to these promises, so this file listens to the process's `unhandledRejection`
 * event. It does so only while a saga in memory has received an error. Every other unhandled rejection is
 * treated as if this listener did not exist.
 */
import { sharedByCopies } from '../../../store/engine/shared-by-copies.ts'

/**
 * Tracks the errors that the saga calls of one run have thrown, and the unhandled rejections that they cause.
 */
export class FloatingRejections {
  readonly errors = new Set<unknown>()
  /**
   * The promises that have rejected with one of `errors`, and still have no handler. Node reports such a
   * promise before the next turn of the event loop.
   */
  readonly unhandled = new Map<Promise<unknown>, unknown>()

  #isStopped = false

  watch(error: unknown): void {
    if (listener.watched.size === 0) listener.listen()
    listener.watched.add(this)
    this.errors.add(error)
    if (this.#isStopped) this.stop()
  }

  /**
   * Stops watching in the next turn of the event loop, because Node may not have reported the run's last
   * rejections yet.
   */
  stop(): void {
    this.#isStopped = true
    if (this.errors.size === 0) return
    setImmediate(() => {
      if (listener.watched.delete(this) && listener.watched.size === 0) listener.stop()
    })
  }
}

class ProcessListener {
  readonly watched = new Set<FloatingRejections>()

  listen(): void {
    this.stop()
    process.on('unhandledRejection', this.#onUnhandled).on('rejectionHandled', this.#onHandled)
  }

  stop(): void {
    process.off('unhandledRejection', this.#onUnhandled).off('rejectionHandled', this.#onHandled)
  }

  readonly #onUnhandled = (error: unknown, promise: Promise<unknown>): void => {
    const owner = [...this.watched].find(({ errors }) => errors.has(error))
    if (owner !== undefined) owner.unhandled.set(promise, error)
    else if (process.listenerCount('unhandledRejection') === 1) this.#passOn(error)
  }

  readonly #onHandled = (promise: Promise<unknown>): void => {
    for (const { unhandled } of this.watched) unhandled.delete(promise)
  }

  /**
   * Restores Node's default handling for a rejection that does not belong to a saga. Removes this listener
   * and rejects a new promise with the error, so that Node acts according to `--unhandled-rejections`.
   */
  #passOn(error: unknown): void {
    this.stop()
    void Promise.reject(error)
    setImmediate(() => this.watched.size > 0 && this.listen())
  }
}

/**
 * All copies of this package in a process share one listener. With two, each would mistake the other for the
 * application's handler, and unrelated rejections would go unreported.
 */
const listener = sharedByCopies('floatingRejections', () => new ProcessListener())
