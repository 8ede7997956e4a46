/**
 * Elects one leader among the processes that campaign for a name. The leader is the holder of an exclusive
 * lock.
 *
 * A candidate cycles through these states:
 * - Following: it waits in the lock's queue until the lock is granted.
 * - Leading: the work runs until it ends, the leader resigns or stops, or the lock is lost.
 * - Draining: `term.signal` has fired. The candidate waits for the work, and then releases the lock.
 * - Pausing: it waits for `campaignDelayMs`, and then joins the queue again.
 *
 * Invariant: the lock is released only after the work has ended or `drainTimeoutMs` has passed. If `resign`
 * released it immediately, the next leader would start while the old work still runs.
 */

import * as v from 'valibot'
import { asApplicationWork, asOwnWork } from '../../core/diagnostics/channels.ts'
import type { Log, Logger } from '../../core/diagnostics/log.ts'
import { isHoldfastError, isPermanent } from '../../core/errors/errors.ts'
import { aborted } from '../../core/time/abort.ts'
import { checkArguments, hasMethods, isFunction } from '../../core/validation/arguments.ts'
import {
  abortSignal,
  durationMs,
  type EntriesOf,
  flag,
  log,
  resolveOptions,
  storedName,
} from '../../core/validation/option-schemas.ts'
import { INTERNALS } from '../../core/validation/private-keys.ts'
import type { FencedLock } from '../../primitives/fence/fence.ts'
import { type Background, BackgroundPart, type Life } from '../../primitives/worker/background.ts'
import type { ExclusiveLock } from './held-lock.ts'
import type { Locks } from './locks.ts'
import { LOCK_OBSERVER, type LockObserver } from './observer.ts'

export interface ElectionOptions {
  /** If the leader's process is killed, its leadership expires after this time. Default 10,000. */
  readonly ttlMs?: number | undefined
  /** How often `observe` polls. Default 1,000. */
  readonly pollIntervalMs?: number | undefined
  readonly log?: Logger | undefined
}

/** One period of leadership. Call `fence(tx, term)` to protect a write against former leaders. */
export interface Term extends FencedLock {
  /** Fires when the term ends, and always before the lock can expire at the engine. */
  readonly signal: AbortSignal
  isHeld(): boolean
  /** Fires `signal`. The leadership is released when the work has ended. */
  resign(): void
}

export interface Leader {
  readonly holder: string
  readonly token: bigint
}

export interface CampaignOptions {
  readonly autostart?: boolean | undefined
  /** Aborting this signal calls `stop()`. */
  readonly signal?: AbortSignal | undefined
  /** How long `stop` and `resign` wait for the work before they release the leadership. Default 5,000. */
  readonly drainTimeoutMs?: number | undefined
  /** The pause after a term before this candidate campaigns again. Default 1,000. */
  readonly campaignDelayMs?: number | undefined
}

/** A participant in an election. `ready` resolves when it has become the leader or a follower. */
export interface Candidate extends Background {
  /** The current term, or undefined if this candidate is not the leader. */
  readonly term: Term | undefined
}

export interface Election {
  /**
   * Campaigns until `stop` is called, and runs `work` each time this candidate becomes the leader. The
   * leadership is released when `work` ends. If `work` throws, the error is logged, and this candidate
   * campaigns again after `campaignDelayMs`.
   *
   * The order of leaders is not guaranteed, because a follower rejoins the queue at the end every 10 minutes.
   */
  run(work: (term: Term) => Promise<void>, options?: CampaignOptions): Candidate
  leader(): Promise<Leader | undefined>
  /** Yields the current leader and then each change. Ends when `signal` fires. */
  observe(options?: { readonly signal?: AbortSignal }): AsyncGenerator<Leader | undefined, void, undefined>
  /**
   * Makes `candidate` resign and returns the next leader. Returns undefined if no leader is elected within
   * `timeoutMs` (default 10,000).
   */
  handOver(candidate: Candidate, options?: { readonly timeoutMs?: number }): Promise<Leader | undefined>
}

const Options = v.object({
  ttlMs: v.optional(durationMs(), 10_000),
  pollIntervalMs: v.optional(durationMs(), 1_000),
  log,
} satisfies EntriesOf<ElectionOptions>)

const CampaignSchema = v.object({
  autostart: v.optional(flag, true),
  signal: v.optional(abortSignal),
  drainTimeoutMs: v.optional(durationMs({ min: 0 }), 5_000),
  campaignDelayMs: v.optional(durationMs({ min: 0 }), 1_000),
} satisfies EntriesOf<CampaignOptions>)

const ObserveOptions = v.object({ signal: v.optional(abortSignal) })
const HandOverOptions = v.object({ timeoutMs: v.optional(durationMs(), 10_000) })

/**
 * Elects one leader among the processes that campaign for `name`, on any lock engine.
 *
 * An election has the same guarantee as the engine's exclusive lock. A leader that was paused beyond its
 * lease does not know that it was replaced, so protect its writes with `fence(tx, term)`.
 */
export function election(locks: Locks, name: string, options: ElectionOptions = {}): Election {
  checkArguments(
    'election',
    hasMethods('locks', locks, 'a return value of createLocks', 'acquire', 'show'),
    v.is(storedName(190), name) || 'name must be a string of 1 to 190 characters',
  )
  const { ttlMs, pollIntervalMs, log: given } = resolveOptions('election', Options, options)
  const log = options.log === undefined ? (locks[INTERNALS]?.log ?? given) : given
  const lockName = `election/${name}`
  const { clock } = locks.engine

  async function leader(): Promise<Leader | undefined> {
    const holder = (await locks.show(lockName))?.holders[0]
    return holder && { holder: holder.holder, token: holder.token }
  }

  return {
    run: (work, given = {}) => new Campaign(locks, lockName, { work, ttlMs, log }, given),
    leader,
    observe(options = {}) {
      return observe(resolveOptions('election.observe', ObserveOptions, options).signal)
    },
    async handOver(candidate, options = {}) {
      const subject = 'election.handOver'
      checkArguments(subject, hasMethods('candidate', candidate, 'a return value of election.run', 'stop'))
      const { timeoutMs } = resolveOptions(subject, HandOverOptions, options)
      const { term } = candidate
      term?.resign()
      const endMs = clock.monotonic() + timeoutMs
      while (clock.monotonic() < endMs) {
        const now = await asOwnWork(leader)
        if (now !== undefined && now.holder !== term?.holder) return now
        await clock.sleep(Math.min(pollIntervalMs, 50))
      }
      return undefined
    },
  }

  async function* observe(signal: AbortSignal | undefined) {
    let seen: Leader | undefined
    for (let first = true; !signal?.aborted; first = false) {
      const now = await asOwnWork(leader)
      if (first || now?.token !== seen?.token || now?.holder !== seen?.holder) yield now
      seen = now
      await clock.sleep(pollIntervalMs, signal).catch(() => {})
    }
  }
}

/** The time limit of one `acquire` call. When it expires, the follower moves to the end of the queue. */
const WAIT_MS = 600_000

interface CampaignParts {
  readonly work: (term: Term) => Promise<void>
  readonly ttlMs: number
  readonly log: Log
}

class Campaign extends BackgroundPart implements Candidate {
  readonly #locks: Locks
  readonly #lockName: string
  readonly #parts: CampaignParts
  readonly #drainTimeoutMs: number
  readonly #campaignDelayMs: number
  #term: Term | undefined

  constructor(locks: Locks, lockName: string, parts: CampaignParts, given: CampaignOptions) {
    checkArguments('election.run', isFunction('work', parts.work))
    const { drainTimeoutMs, campaignDelayMs, autostart, ...start } = resolveOptions(
      'election.run',
      CampaignSchema,
      given,
    )
    const { clock } = locks.engine
    const fields = { election: lockName }
    super(
      { ...start, name: 'candidate', fields, clock, log: parts.log, drainTimeoutMs, autostart: false },
      (life) => this.#run(life),
    )
    this.#locks = locks
    this.#lockName = lockName
    this.#parts = parts
    this.#drainTimeoutMs = drainTimeoutMs
    this.#campaignDelayMs = campaignDelayMs
    if (autostart !== false) this.start()
  }

  get term(): Term | undefined {
    return this.#term
  }

  async #run(life: Life): Promise<void> {
    const { clock, stopping } = life
    const campaign = life.activity('take part in the election')
    const observer: LockObserver = {
      succeeded() {
        campaign.succeeded()
        life.started()
      },
      failed: (error) => void campaign.failed(error),
    }
    const options = {
      ttlMs: this.#parts.ttlMs,
      waitTimeoutMs: WAIT_MS,
      signal: stopping,
      [LOCK_OBSERVER]: observer,
    }
    while (!stopping.aborted) {
      let campaignDelayMs = this.#campaignDelayMs
      try {
        await this.#lead(await this.#locks.acquire(this.#lockName, options), life)
      } catch (error) {
        if (stopping.aborted) return
        if (isPermanent(error)) throw error
        if (isHoldfastError(error, 'LOCK_NOT_ACQUIRED')) continue
        campaignDelayMs = campaign.failed(error)
      }
      await clock.sleep(campaignDelayMs, stopping).catch(() => {})
    }
  }

  /**
   * Runs one term. Releases the lock when the work has ended, or `drainTimeoutMs` after `term.signal` fired.
   */
  async #lead(lock: ExclusiveLock, life: Life): Promise<void> {
    const resigned = new AbortController()
    const signal = AbortSignal.any([lock.signal, resigned.signal, life.stopping])
    const term: Term = {
      mode: 'exclusive',
      name: lock.name,
      token: lock.token,
      holder: lock.holder,
      signal,
      isHeld: () => !signal.aborted && lock.isHeld(),
      resign: () => resigned.abort(new Error('the leader resigned')),
    }
    this.#term = term
    const ended = new AbortController()
    const late = aborted(signal, ended.signal).then(() =>
      // During `stop`, the worker enforces the time limit by firing `aborting`.
      Promise.race([
        aborted(life.aborting, ended.signal),
        life.stopping.aborted
          ? aborted(ended.signal)
          : life.clock.sleep(this.#drainTimeoutMs, ended.signal).catch(() => {}),
      ]),
    )
    try {
      await Promise.race([
        Promise.resolve().then(() => asApplicationWork(() => this.#parts.work(term))),
        late,
      ])
    } catch (error) {
      // Node's built-in functions throw an AbortError whose `cause` is the signal's reason.
      const isAbort = signal.aborted && [error, (error as Error | undefined)?.cause].includes(signal.reason)
      if (!isAbort) life.log.error("the leader's work threw an error", { error })
    } finally {
      if (lock.signal.aborted && !life.stopping.aborted)
        life.log.warn('lost the leadership; campaigning again', { error: lock.signal.reason })
      ended.abort()
      this.#term = undefined
      resigned.abort(new Error('the term has ended'))
      await lock[Symbol.asyncDispose]()
    }
  }
}
