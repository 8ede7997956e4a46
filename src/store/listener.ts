import { randomUUID } from 'node:crypto'
import { HoldfastError } from '../core/errors/errors.ts'
import { linkSignals, orAbort } from '../core/time/abort.ts'
import { backoffMs } from '../core/time/backoff.ts'
import type { Clock } from '../core/time/clock.ts'
import { deferred } from '../core/time/deferred.ts'
import type { ListenClient, OpenListenClient } from './engine/listen-client.ts'

export type { ListenClient, OpenListenClient }

interface ListenerOptions {
  readonly clock: Clock
  readonly open: OpenListenClient
  /** The LISTEN statement. */
  readonly listen: string
  /**
   * Receives the payload of each notification. Receives undefined after every connect and disconnect, because
   * notifications may have been missed.
   */
  readonly onNotification: (payload: string | undefined) => void
  /**
   * Sends a notification that ends with `mark` through another connection. If it does not arrive, the listener
   * disconnects for ten minutes. A proxy that pools transactions accepts LISTEN, but delivers nothing.
   */
  readonly sendTest?: (mark: string) => Promise<unknown>
  /** Called if the connection broke or could not be opened. The listener reconnects after `waitMs`. */
  readonly onBroken?: (error: unknown, waitMs: number) => void
}

const REOPEN_BACKOFF = { initialDelayMs: 50, maxDelayMs: 5_000 }

/** The interval between health checks. An idle connection does not notice that its server is gone. */
const CHECK_EVERY_MS = 15_000

/** The timeout for connecting, for LISTEN and for each health check. */
const REPLY_TIMEOUT_MS = 5_000

const DEAF_MS = 600_000

/** Receives notifications from other processes on a dedicated connection. Reconnects after a failure. */
export class NotificationListener {
  readonly #options: ListenerOptions
  readonly #halt = new AbortController()
  #running: Promise<void> | undefined
  #working = false

  constructor(options: ListenerOptions) {
    this.#options = options
  }

  /** True from a successful LISTEN until a connection failure is detected. */
  get working(): boolean {
    return this.#working
  }

  start(): void {
    this.#running ??= this.#run()
  }

  async stop(): Promise<void> {
    this.#halt.abort()
    await this.#running
  }

  async #run(): Promise<void> {
    const { clock, onBroken } = this.#options
    const { signal } = this.#halt
    for (let failures = 0; !signal.aborted;) {
      try {
        await this.#listenOnce(() => {
          failures = 0
        })
      } catch (error) {
        if (signal.aborted) return
        failures++
        const waitMs = error instanceof DeafError ? DEAF_MS : backoffMs(failures, REOPEN_BACKOFF, clock)
        onBroken?.(error, waitMs)
        await clock.sleep(waitMs, signal).catch(() => {})
      }
    }
  }

  /** Listens until the connection fails or the listener stops, and then throws the reason. */
  async #listenOnce(onListening: () => void): Promise<never> {
    const { clock, open, listen, sendTest, onNotification } = this.#options
    const opening = open()
    let client: ListenClient
    try {
      client = await this.#within(opening)
    } catch (error) {
      opening.then(discard).catch(() => {})
      throw error
    }
    // Use an abort signal instead of a promise. Racing against a long-lived promise in the loop below would
    // leak memory with each iteration.
    const broken = linkSignals(this.#halt.signal)
    client.on('error', broken.abort)
    client.on('end', () =>
      broken.abort(new HoldfastError('STORE_UNAVAILABLE', { reason: 'the listening connection ended' })),
    )
    const heard = deferred<void>()
    // Give the test notification a unique id. Behind a proxy, the reply to LISTEN can bring a notification
    // that was meant for another client.
    const mark = randomUUID()
    client.on('notification', ({ payload }) => {
      if (payload?.endsWith(mark)) heard.resolve()
      onNotification(payload)
    })
    try {
      await this.#within(orAbort(client.query(listen), broken.signal))
      if (sendTest !== undefined) {
        await this.#within(sendTest(mark))
        await this.#within(orAbort(heard.promise, broken.signal), new DeafError())
      }
      this.#working = true
      onListening()
      onNotification(undefined)
      for (;;) {
        await clock.sleep(CHECK_EVERY_MS, broken.signal)
        await this.#within(orAbort(client.query('select 1'), broken.signal))
      }
    } finally {
      broken.unlink()
      if (this.#working) {
        this.#working = false
        onNotification(undefined)
      }
      void client.end().catch(() => {})
    }
  }

  /** Rejects if the listener stops or the reply takes too long. */
  async #within<T>(promise: Promise<T>, error?: Error): Promise<T> {
    const finished = linkSignals(this.#halt.signal)
    const late = this.#options.clock.sleep(REPLY_TIMEOUT_MS, finished.signal).then(() => {
      throw (
        error ??
        new HoldfastError('STORE_UNAVAILABLE', {
          reason: `the listening connection did not reply within ${REPLY_TIMEOUT_MS} ms`,
        })
      )
    })
    late.catch(() => {})
    promise.catch(() => {})
    try {
      return await Promise.race([promise, late])
    } finally {
      finished.abort()
    }
  }
}

class DeafError extends Error {
  override readonly message =
    'a test notification did not arrive; LISTEN does not work behind a proxy that pools transactions'
}

function discard(client: ListenClient): Promise<void> {
  client.on('error', () => {}) // an 'error' event without a listener would crash the process
  return client.end()
}
