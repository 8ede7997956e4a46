/**
 * Recognizes background work that queries on a timer, and pauses it while requests are searched.
 *
 * Timing alone cannot tell a poller from a request, because a request may send statements after its response. So a
 * transaction counts as a poller's only if its first statement has repeatedly arrived while no request was running.
 * Statements are compared by their shape, which is their SQL without values.
 *
 * A poller is paused before its first statement, where it holds no lock. It does hold a connection, so paused pollers
 * can exhaust the application's pool.
 */
import { setTimeout as delay } from 'node:timers/promises'
import type { Activity } from './activity.ts'

/** How long to watch an idle server, so that each poller with an interval of up to a second sends a statement. */
export const POLLER_MS = 1_100
/** How often a statement must arrive while no request is running, before it is attributed to a background poller. */
const MIN_ARRIVALS = { usual: 2, ifRequestsSendIt: 5 }
/**
 * Each paused poller holds a pooled connection. If `pausedPollers` of them are paused and no statement arrives for
 * `silenceMs`, the request is probably waiting for a free connection.
 */
const EXHAUSTED_POOL = { pausedPollers: 3, silenceMs: 100 }
const RESUME_INTERVAL_MS = 20

export class Pollers {
  readonly #activity: Activity
  /** For each statement, how often it has begun a transaction while no request was running. */
  readonly #arrivals = new Map<string, number>()
  /** The statements with which requests have begun their transactions. */
  readonly #requestShapes = new Set<string>()
  readonly #paused: (() => void)[] = []

  constructor(activity: Activity) {
    this.#activity = activity
  }

  get hasSeenAny(): boolean {
    return this.#arrivals.size > 0
  }

  isSentByPoller(shape: string): boolean {
    const needed = this.isSentByRequest(shape) ? MIN_ARRIVALS.ifRequestsSendIt : MIN_ARRIVALS.usual
    return this.#arrivalsOf(shape) >= needed
  }

  isSentByRequest(shape: string): boolean {
    return this.#requestShapes.has(shape)
  }

  noteRequest(shape: string): void {
    if (this.#arrivalsOf(shape) < MIN_ARRIVALS.usual) this.#requestShapes.add(shape)
  }

  /**
   * Marks a statement as coming from a poller. Call this only before the first request, when nothing else can have sent
   * it.
   */
  notePoller(shape: string): void {
    this.#arrivals.set(shape, this.#arrivalsOf(shape) + MIN_ARRIVALS.usual)
  }

  /** Counts the arrival of a background statement, and resolves when the statement may run. */
  pause(shape: string): Promise<void> {
    this.#arrivals.set(shape, this.#arrivalsOf(shape) + 1)
    this.#activity.suspendMessage()
    return new Promise((resolve) =>
      this.#paused.push(() => {
        this.#activity.beginMessage()
        resolve()
      }),
    )
  }

  /**
   * Resumes the paused pollers, repeatedly if necessary. More pollers may be waiting for a pooled connection, and would
   * otherwise take the freed connections before the next request gets one.
   */
  async resumeAll(): Promise<void> {
    const endMs = performance.now() + POLLER_MS
    while (this.#resume() >= EXHAUSTED_POOL.pausedPollers && performance.now() <= endMs)
      await delay(RESUME_INTERVAL_MS)
  }

  /** Calls `send`, and resumes the pollers whenever the request seems to wait for one of their connections. */
  async withFreePool<T>(send: () => Promise<T>): Promise<T> {
    const { pausedPollers, silenceMs } = EXHAUSTED_POOL
    const timer = setInterval(() => {
      const { isBusy, lastStatementMs } = this.#activity
      const isIdle = !isBusy && performance.now() - lastStatementMs > silenceMs
      if (isIdle && this.#paused.length >= pausedPollers) this.#resume()
    }, silenceMs)
    return send().finally(() => clearInterval(timer))
  }

  /** Returns the number of pollers that were paused. */
  #resume(): number {
    const paused = this.#paused.splice(0)
    for (const resume of paused) resume()
    return paused.length
  }

  #arrivalsOf(shape: string): number {
    return this.#arrivals.get(shape) ?? 0
  }
}
