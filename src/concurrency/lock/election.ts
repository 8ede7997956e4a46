/**
 * Elects one leader among the processes that campaign for a name. The leader is the holder of an exclusive
 * lock.
 *
 * A candidate cycles through these states:
 * - Following: it waits in the lock's queue until the lock is granted.
 * - Leading: the term lasts until the work throws, the leader resigns or stops, or the lock is lost. It outlasts work that returns,
 *   because that may have started a timer.
 * - Draining: `term.signal` has fired. The candidate waits for the work, and then releases the lock.
 * - Pausing: it waits for `campaignDelayMs`, and then joins the queue again.
 *
 * Invariant: the lock is released only after the work has ended or `DRAIN_TIMEOUT_MS` has passed. If `resign`
 * released it immediately, the next leader would start while the old work still runs.
 */

import { asApplicationWork, asOwnWork } from '../../core/diagnostics/channels.ts'
import { isHoldfastError, isPermanent } from '../../core/errors/errors.ts'
import { aborted, linkSignals } from '../../core/time/abort.ts'
import { INTERNALS } from '../../core/validation/private-keys.ts'
import type { FencedLock } from '../../primitives/fence/fence.ts'
import { BackgroundPart, type Life } from '../../primitives/worker/background.ts'
import { runGuarded } from '../../store/transaction/guards/guard-context.ts'
import type { ExclusiveLock, HeldLock } from './held-lock.ts'
import type { Locks } from './locks.ts'
import { LOCK_OBSERVER, type LockObserver } from './observer.ts'
import type { KeptLock } from './renewal.ts'

export interface ElectionSettings {
  readonly work: (term: Term) => Promise<void>
  readonly ttlMs?: number | undefined
  readonly pollIntervalMs: number
  readonly campaignDelayMs: number
}

/** One period of leadership. Its writes are fenced. */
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

/** Elects one leader among the processes that campaign for `name`, with the guarantee of an exclusive lock. */
export class Election {
  readonly locks: Locks
  readonly lockName: string
  readonly settings: ElectionSettings

  constructor(locks: Locks, name: string, settings: ElectionSettings) {
    this.locks = locks
    this.lockName = `election/${name}`
    this.settings = settings
  }

  async leader(): Promise<Leader | undefined> {
    const holder = (await this.locks.show(this.lockName))?.holders[0]
    return holder && { holder: holder.holder, token: holder.token }
  }

  async *observe(signal: AbortSignal | undefined): AsyncGenerator<Leader | undefined, void, undefined> {
    let seen: Leader | undefined
    for (let first = true; !signal?.aborted; first = false) {
      const now = await asOwnWork(() => this.leader())
      if (first || now?.token !== seen?.token || now?.holder !== seen?.holder) yield now
      seen = now
      await this.locks.engine.clock.sleep(this.settings.pollIntervalMs, signal).catch(() => {})
    }
  }

  /** Ends `term`, and returns the next leader. Returns undefined if none is elected within `timeoutMs`. */
  async handOver(term: Term | undefined, timeoutMs: number): Promise<Leader | undefined> {
    const { clock } = this.locks.engine
    term?.resign()
    const endMs = clock.monotonic() + timeoutMs
    while (clock.monotonic() < endMs) {
      const now = await asOwnWork(() => this.leader())
      if (now !== undefined && now.holder !== term?.holder) return now
      await clock.sleep(Math.min(this.settings.pollIntervalMs, 50))
    }
    return undefined
  }
}

/** How long `stop` and `resign` wait for the work before they release the leadership. */
const DRAIN_TIMEOUT_MS = 5_000

/** The timeout of one `acquire` call. When it expires, the follower moves to the end of the queue. */
const WAIT_MS = 600_000

/**
 * Campaigns until `stop` is called, and runs the work each time it becomes the leader. `ready` resolves when it
 * has become the leader or a follower. If the work throws, the error is logged, and it campaigns again.
 *
 * The order of leaders is not guaranteed, because a follower rejoins the queue at the end every 10 minutes.
 */
export class Candidate extends BackgroundPart {
  readonly #election: Election
  #term: Term | undefined

  constructor(election: Election) {
    const { locks, lockName } = election
    const about = { name: 'candidate', fields: { election: lockName }, clock: locks.engine.clock }
    super({ ...about, log: locks[INTERNALS].log, drainTimeoutMs: DRAIN_TIMEOUT_MS }, (life) =>
      this.#run(life),
    )
    this.#election = election
  }

  /** The current term, or undefined if this candidate is not the leader. */
  get term(): Term | undefined {
    return this.#term
  }

  async #run(life: Life): Promise<void> {
    const { clock, stopping } = life
    const { locks, lockName, settings } = this.#election
    const campaign = life.activity('take part in the election')
    const observer: LockObserver = {
      succeeded() {
        campaign.succeeded()
        life.started()
      },
      failed: (error) => void campaign.failed(error),
    }
    const options = {
      ttlMs: settings.ttlMs,
      waitTimeoutMs: WAIT_MS,
      signal: stopping,
      [LOCK_OBSERVER]: observer,
    }
    while (!stopping.aborted) {
      let { campaignDelayMs } = settings
      try {
        await this.#lead(await locks.acquire(lockName, options), life)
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
   * Runs one term. Releases the lock when the work has ended, or `DRAIN_TIMEOUT_MS` after `term.signal` fired.
   */
  async #lead(lock: ExclusiveLock, life: Life): Promise<void> {
    const resigned = new AbortController()
    const { signal } = linkSignals(lock.signal, resigned.signal, life.stopping)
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
      // During `stop`, the worker enforces the timeout by firing `aborting`.
      Promise.race([
        aborted(life.aborting, ended.signal),
        life.stopping.aborted
          ? aborted(ended.signal)
          : life.clock.sleep(DRAIN_TIMEOUT_MS, ended.signal).catch(() => {}),
      ]),
    )
    const work = () => this.#work(term, lock as HeldLock as KeptLock, life)
    try {
      await Promise.race([Promise.resolve().then(() => asApplicationWork(work)), late])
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

  /** Tasks that the work leaves running after an early return stay fenced for good, in case they ignore the end of the term. */
  async #work(term: Term, { fencing }: KeptLock, life: Life): Promise<void> {
    let isOver = false
    let hasReturnedEarly = false
    const run = async () => this.#election.settings.work(term)
    const source = fencing?.sourceUntil(() => isOver && !hasReturnedEarly)
    try {
      await (source === undefined ? run() : runGuarded(source, run))
      hasReturnedEarly = !term.signal.aborted
    } finally {
      isOver = true
    }
    if (!hasReturnedEarly) return
    life.log.warn(
      "the leader's function has returned, but its term goes on; call term.resign() to run it again, or wait for term.signal",
    )
    await aborted(term.signal)
  }
}
