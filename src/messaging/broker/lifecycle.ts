import { setMaxListeners } from 'node:events'
import { HoldfastError } from '../../core/errors/errors.ts'

/** Tracks a broker's subscriptions and running `publish` calls, so that `close` can shut them down. */
export class BrokerLifecycle<S extends { close(): Promise<unknown> }> {
  readonly #name: string
  readonly #stop = new AbortController()
  readonly #subscriptions = new Set<S>()
  readonly #publishing = new Set<Promise<unknown>>()
  #closing: Promise<void> | undefined

  constructor(name: string) {
    this.#name = name
    setMaxListeners(0, this.#stop.signal) // one listener for each running call
  }

  /** Aborted when the broker starts to close. */
  get signal(): AbortSignal {
    return this.#stop.signal
  }

  get hasSubscriptions(): boolean {
    return this.#subscriptions.size > 0
  }

  /** @throws BROKER_CLOSED after `close` */
  assertOpen(): void {
    if (this.#stop.signal.aborted) throw this.#stop.signal.reason
  }

  /** Registers a running `publish` call, so that `close` waits for it. */
  async trackPublish<T>(call: Promise<T>): Promise<T> {
    this.#publishing.add(call)
    try {
      return await call
    } finally {
      this.#publishing.delete(call)
    }
  }

  /** Closes the subscription if `start` fails or the broker closes in the meantime. */
  async startSubscription(subscription: S, start: () => Promise<void>): Promise<S> {
    this.#subscriptions.add(subscription)
    try {
      await start()
      this.assertOpen()
      return subscription
    } catch (error) {
      await subscription.close().catch(() => {})
      this.#subscriptions.delete(subscription)
      this.assertOpen()
      throw error
    }
  }

  forget(subscription: S): void {
    this.#subscriptions.delete(subscription)
  }

  /**
   * Rejects new calls, closes the subscriptions, waits for running `publish` calls, and then runs `cleanUp`.
   * Repeated calls return the same promise.
   */
  close(cleanUp: () => Promise<unknown> = async () => {}): Promise<void> {
    this.#closing ??= this.#close(cleanUp)
    return this.#closing
  }

  async #close(cleanUp: () => Promise<unknown>): Promise<void> {
    this.#stop.abort(new HoldfastError('BROKER_CLOSED', { broker: this.#name }))
    const closed = await Promise.allSettled([...this.#subscriptions].map((s) => s.close()))
    await Promise.allSettled(this.#publishing)
    await cleanUp()
    const failed = closed.find((end) => end.status === 'rejected')
    if (failed !== undefined) throw failed.reason
  }
}
