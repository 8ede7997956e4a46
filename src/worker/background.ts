/**
 * The life of everything that runs in the background: relays, consumers, saga runners, elections, recovery, pruning.
 *
 * A part supplies one function, `run`, which works until `life.stopping` fires and then finishes its work in flight.
 * `background` owns the rest:
 *
 * - starting ── `life.started()` ──► working ◄── success ── failure ──► waiting
 * - `run` throws: it is called again after a pause. The database may be late, read-only, or not migrated yet.
 * - `run` throws an error that waiting cannot fix: failed. `done` and `ready` reject, and an error is logged.
 * - `stop`: `life.stopping` fires, after `drainMs` also `life.aborting`. Stopped when `run` has returned.
 *
 * Invariant: a part ends only by `stop` or with a logged error.
 */
import { setMaxListeners } from 'node:events'
import { type Backoff, backoffMs } from '../core/backoff.ts'
import { asOwnWork } from '../core/channels.ts'
import type { Clock } from '../core/clock.ts'
import { deferred } from '../core/deferred.ts'
import { isHoldfastError, isPermanent } from '../core/errors.ts'
import type { Log, LogFields } from '../core/log.ts'
import { toInspectable } from '../core/thrown.ts'
import { resolveDrainMs } from './drain.ts'
import { FailureLines } from './failure-lines.ts'
import type { Health, HealthState } from './health.ts'

export interface Background extends AsyncDisposable {
  /** Resolves when the part works. Stays pending while it retries. Rejects only if the part has ended before. */
  readonly ready: Promise<void>
  /** Resolves after `stop`. Rejects if the part has ended with an error that waiting cannot fix. */
  readonly done: Promise<void>
  /** Starts a part that was created with `autostart: false`. Has no effect on others. */
  start(): void
  health(): Health
  /**
   * Accepts no new work, waits at most `drainMs` for the work in flight, then aborts it. A second call with `drainMs` can
   * shorten the wait.
   */
  stop(options?: { readonly drainMs?: number }): Promise<void>
}

export interface BackgroundOptions {
  /** The subject of log lines, such as "relay". */
  readonly name: string
  /** Added to each log line. */
  readonly fields?: LogFields
  readonly clock: Clock
  readonly log: Log
  /** Default of `stop`. */
  readonly drainMs: number
  readonly autostart?: boolean | undefined
  /** Calls `stop()` if it fires. */
  readonly signal?: AbortSignal | undefined
}

/** The signals, clock and log of a running part. */
export interface Life {
  /** Fires if the part must accept no new work. */
  readonly stopping: AbortSignal
  /** Fires if the part must abort its work in flight. */
  readonly aborting: AbortSignal
  readonly clock: Clock
  /** Adds the fields of the part to each line. */
  readonly log: Log
  /** Reports that the part works. `ready` resolves as soon as none of its activities fails. */
  started(): void
  /**
   * Returns the report of one activity, such as "read the outbox". Activities fail and recover independently. Activities
   * with the same name, such as one for each partition, share their log lines.
   */
  activity(name: string, backoff?: Partial<Backoff>): Activity
  /** Returns the pause before one item, such as a message, is retried after this many failures. */
  pauseMs(failures: number, backoff: Backoff): number
}

export interface Activity {
  /** Failures since the last success. */
  readonly failures: number
  succeeded(): void
  /** Records the failure, and logs it with `fields`. Returns the pause before the next attempt in milliseconds. */
  failed(error: unknown, fields?: LogFields): number
  /** Forgets the failures, because the work is no longer wanted here. */
  ended(): void
}

export const RETRY_BACKOFF: Backoff = { baseMs: 50, capMs: 5_000 }

export function background(options: BackgroundOptions, run: (life: Life) => Promise<void>): Background {
  return new BackgroundPart(options, run)
}

class BackgroundPart implements Background {
  readonly #life: Life
  readonly #options: BackgroundOptions
  readonly #run: (life: Life) => Promise<void>
  readonly #done = deferred<void>()
  readonly #ready = deferred<void>()
  readonly #stopping = new AbortController()
  readonly #aborting = new AbortController()
  /** The activities that fail now, with their names. */
  readonly #failing = new Map<Activity, string>()
  /** By the name of the activity. */
  readonly #lines = new Map<string, FailureLines>()
  readonly #drained = new AbortController()
  /** Failures of `run` itself. */
  readonly #runs: Activity
  #running: Promise<void> | undefined
  #stopped: Promise<void> | undefined
  #hasStarted = false
  #health: Health

  constructor(options: BackgroundOptions, run: (life: Life) => Promise<void>) {
    const { clock, log, fields, signal, autostart = true } = options
    this.#life = {
      stopping: this.#stopping.signal,
      aborting: this.#aborting.signal,
      clock,
      log: fields === undefined ? log : withFields(log, fields),
      started: () => this.#started(),
      activity: (name, backoff) => this.#activity(name, backoff),
      pauseMs: (failures, backoff) => backoffMs(failures, backoff, clock),
    }
    this.#options = options
    this.#run = run
    this.#health = {
      state: 'starting',
      since: new Date(clock.now()),
      lastSuccess: undefined,
      lastError: undefined,
    }
    this.#runs = this.#activity(`run the ${options.name}`)
    // One listener for each partition, handler and sleep.
    setMaxListeners(0, this.#stopping.signal, this.#aborting.signal)
    if (signal?.aborted) void this.stop()
    else {
      const listener = { once: true, signal: this.#stopping.signal }
      signal?.addEventListener('abort', () => void this.stop(), listener)
      if (autostart) this.start()
    }
  }

  get ready(): Promise<void> {
    return this.#ready.promise
  }

  get done(): Promise<void> {
    return this.#done.promise
  }

  start(): void {
    if (!this.#stopping.signal.aborted) this.#running ??= asOwnWork(() => this.#runUntilStopped())
  }

  health(): Health {
    return this.#health
  }

  stop(options: { readonly drainMs?: number } = {}): Promise<void> {
    const drainMs = resolveDrainMs(`${this.#options.name}.stop`, options, this.#options.drainMs)
    const setsLimit = this.#stopped === undefined || options.drainMs !== undefined
    this.#stopped ??= this.#stop()
    if (setsLimit) this.#abortAfter(drainMs)
    return this.#stopped
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop()
  }

  #started(): void {
    this.#hasStarted = true
    this.#runs.succeeded()
  }

  #activity(name: string, backoff: Partial<Backoff> = {}): Activity {
    const { log, clock, stopping } = this.#life
    const failing = this.#failing
    const lines = this.#lines.get(name) ?? new FailureLines()
    this.#lines.set(name, lines)
    const update = (error?: string): void => this.#update(error)
    let failures = 0
    const activity: Activity = {
      get failures() {
        return failures
      },
      succeeded() {
        failures = 0
        failing.delete(activity)
        update()
        if (![...failing.values()].includes(name) && lines.recovered()) log.info(`can ${name} again`)
      },
      failed(error, fields) {
        failures++
        const waitMs = backoffMs(failures, { ...RETRY_BACKOFF, ...backoff }, clock)
        failing.set(activity, name)
        update(describe(error))
        if (lines.failed(clock.monotonic()))
          log.warn(`could not ${name}; retrying`, { ...fields, failures, error })
        return waitMs
      },
      ended() {
        failures = 0
        failing.delete(activity)
        if (!stopping.aborted) update()
      },
    }
    return activity
  }

  async #runUntilStopped(): Promise<void> {
    const { name } = this.#options
    const { log, clock, stopping, aborting } = this.#life
    while (!stopping.aborted) {
      try {
        await this.#run(this.#life)
        if (stopping.aborted) break
        throw new Error(`the ${name} has returned without being stopped`)
      } catch (error) {
        if (stopping.aborted) {
          if (!isReasonOf(error, stopping, aborting))
            log.warn(`the ${name} failed while it stopped`, { error })
          break
        }
        if (isPermanent(error)) {
          this.#fail(error)
          return
        }
        this.#failing.clear() // the next run has its own activities
        await clock.sleep(this.#runs.failed(error), stopping).catch(() => {})
      }
    }
  }

  #fail(error: unknown): void {
    this.#life.log.error(`the ${this.#options.name} has ended, because a retry cannot fix the error`, {
      error,
    })
    this.#update(describe(error), 'failed')
    this.#ready.reject(error)
    this.#done.reject(error)
    this.#stopping.abort()
    this.#aborting.abort()
  }

  #abortAfter(drainMs: number): void {
    const reason = `the ${this.#options.name} was stopped and did not finish within ${drainMs} ms`
    const abort = (): void => this.#aborting.abort(new DOMException(reason, 'AbortError'))
    if (drainMs === 0) abort()
    else this.#life.clock.sleep(drainMs, this.#drained.signal).then(abort, () => {})
  }

  async #stop(): Promise<void> {
    const { name } = this.#options
    this.#stopping.abort(new DOMException(`the ${name} was stopped`, 'AbortError'))
    await this.#running
    this.#drained.abort()
    if (this.#health.state === 'failed') return
    this.#aborting.abort()
    this.#update(undefined, 'stopped')
    this.#life.log.info(`the ${name} has stopped`)
    this.#ready.reject(new DOMException(`the ${name} was stopped`, 'AbortError'))
    this.#done.resolve()
  }

  #update(error?: string, end?: 'failed' | 'stopped'): void {
    const { state, since, lastSuccess, lastError } = this.#health
    if (state === 'failed' || state === 'stopped') return
    const isWorking = this.#hasStarted && this.#failing.size === 0
    const next: HealthState =
      end ?? (isWorking ? 'working' : lastSuccess === undefined ? 'starting' : 'waiting')
    const now = new Date(this.#life.clock.now())
    this.#health = {
      state: next,
      since: next === state ? since : now,
      lastSuccess: isWorking && end === undefined ? now : lastSuccess,
      lastError: error ?? lastError,
    }
    if (next === 'working' && lastSuccess === undefined) {
      this.#life.log.info(`the ${this.#options.name} has started`)
      this.#ready.resolve()
    }
  }
}

function describe(thrown: unknown): string {
  const error = toInspectable(thrown)
  if (isHoldfastError(error)) return `${error.code}: ${error.message}`
  return error instanceof Error ? `${error.name}: ${error.message}` : String(error)
}

function isReasonOf(error: unknown, ...signals: readonly AbortSignal[]): boolean {
  return signals.some((signal) => signal.aborted && signal.reason === error)
}

function withFields(log: Log, fields: LogFields): Log {
  return {
    debug: (message, more) => log.debug(message, { ...fields, ...more }),
    info: (message, more) => log.info(message, { ...fields, ...more }),
    warn: (message, more) => log.warn(message, { ...fields, ...more }),
    error: (message, more) => log.error(message, { ...fields, ...more }),
  }
}
