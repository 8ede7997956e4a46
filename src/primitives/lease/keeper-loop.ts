/**
 * Holds a fair share of named leases and renews them.
 *
 * A *keeper* is one `KeptLeases` object. All keepers of a scope are its *members*, and divide its leases
 * among themselves. Each also holds a lease under its own name in `SCOPE/members`, so that the members can
 * see each other. In each round the keeper renews its leases if that is due, and reads all members and
 * holders. `planRebalance` then decides which leases to acquire and which to hand over.
 *
 * Within one keeper, each lease has these states:
 * - Held: the store has confirmed the lease, and `onGained` has announced it to the application.
 * - Leaving: `onDrain` runs before a handover or a stop. The lease is still renewed.
 * - Ended: the lease was released, taken over, or not renewed in time. `onLost` is called.
 *
 * Invariant: `onGained` is called at most once for each epoch. Suppose that the reply to a renewal arrives
 * too late. The lease has then ended in this process, but the store still lists it, and old work may still
 * run under its epoch. The keeper therefore releases the lease and acquires it again with the next epoch. If
 * the store has lost writes, the keeper first raises the stored epoch to the last epoch that it passed to
 * `onGained`.
 */

import { failpoint } from '../../core/diagnostics/failpoint.ts'
import { isPermanent } from '../../core/errors/errors.ts'
import { aborted } from '../../core/time/abort.ts'
import { batchPerTick } from '../../core/time/batch-per-tick.ts'
import type { BegunTransaction, Store } from '../../store/store.ts'
import type { Life } from '../worker/background.ts'
import { acquireAll } from './acquire.ts'
import { type HeldLease, KeptLease } from './held-lease.ts'
import { type Lease, toLease } from './lease.ts'
import { LeaseDeadlines, ROUNDING_MS } from './lease-deadline.ts'
import { nextLeasePoll, type PollRequest, replaceHeartbeats } from './lease-loop.ts'
import { limitDeadlines } from './limit-deadlines.ts'
import { PAUSED } from './pause.ts'
import { raiseEpoch } from './raise-epoch.ts'
import { planRebalance, type RebalancePlan } from './rebalance.ts'
import { releaseLeases, releaseOwned } from './release.ts'
import type { LeaseRow } from './renew.ts'

export interface LeaseCallbacks {
  /** Called for each acquired lease. Start the work here, but do not wait for it to finish. */
  readonly onGained: (held: HeldLease) => void
  /**
   * Called before a lease is released for a handover or by `stop`. Accept no new work, and resolve when the
   * work in flight has ended. The lease is renewed until then, for at most `drainTimeoutMs`.
   */
  readonly onDrain?: ((held: HeldLease) => void | Promise<void>) | undefined
  /** Called once per gained lease, when it is released, taken over, or not renewed in time. */
  readonly onLost?: ((held: HeldLease) => void) | undefined
  /** Called after each poll that the store has answered. A keeper polls at least as often as it renews. */
  readonly onAnswer?: (() => void) | undefined
}

export interface KeptLeasesOptions extends LeaseCallbacks {
  readonly scope: string
  /** Each round reads this list again, so the caller may append names. */
  readonly names: readonly string[]
  /** The name of the owner. It is stored exactly as given, so the caller must make it unique. */
  readonly owner: string
  readonly ttlMs: number
  readonly renewIntervalMs?: number | undefined
  readonly pollIntervalMs?: number | undefined
  readonly share?: boolean | undefined
  readonly drainTimeoutMs: number
}

/**
 * A *keeper*, which acquires and renews a fair share of the leases of one scope. Workers run it as part of
 * their own lifecycle. lease-loop.ts polls for all keepers.
 */
export class KeptLeases {
  readonly #life: Life
  readonly #store: Store
  readonly #options: KeptLeasesOptions & { readonly renewIntervalMs: number; readonly pollIntervalMs: number }
  readonly #membersScope: string
  readonly #leases = new Map<string, KeptLease>()
  readonly #leaseDeadlines: LeaseDeadlines<KeptLease>
  readonly #releaseDrained = batchPerTick((all: HeldLease[]) =>
    releaseLeases(this.#store, all, this.#requestLimits()),
  )
  readonly #leaving = new Map<string, Promise<void>>()
  /** The last epoch that was passed to `onGained`, by lease name. */
  readonly #announced = new Map<string, bigint>()
  /** Aborted during shutdown, after the work in flight has ended. This stops the renewals. */
  readonly #ended = new AbortController()
  #renewAtMs = 0
  #isPaused = false
  /** The end of the latest round. Undefined if a blocked event loop was reported since then. */
  #aliveAtMs: number | undefined

  constructor(life: Life, store: Store, options: KeptLeasesOptions) {
    const ttlMs = Math.floor(options.ttlMs)
    const { renewIntervalMs = Math.floor(ttlMs / 3) } = options
    const { pollIntervalMs = Math.min(POLL_MS, renewIntervalMs) } = options
    this.#life = life
    this.#store = store
    this.#leaseDeadlines = new LeaseDeadlines(life.clock)
    this.#options = { ...options, ttlMs, renewIntervalMs, pollIntervalMs }
    this.#membersScope = `${options.scope}/members`
  }

  get held(): readonly HeldLease[] {
    return [...this.#leases.values()].filter((lease) => lease.isHeld())
  }

  /**
   * Runs until the worker stops, then drains and releases all leases.
   * @throws errors that a retry cannot fix
   */
  async run(): Promise<void> {
    const { stopping } = this.#life
    let failure: { readonly error: unknown } | undefined
    const renewing = this.#runRounds().catch((error: unknown) => {
      failure = { error }
    })
    await Promise.race([renewing, aborted(stopping)])
    if (failure === undefined) await this.#leave()
    this.#ended.abort()
    await renewing
    replaceHeartbeats(this.#store)
    for (const lease of this.#leaseDeadlines.clear())
      lease.end('this process has stopped renewing it', failure?.error)
    await this.#release([this.#options.scope, this.#membersScope])
    if (failure !== undefined) throw failure.error
  }

  async #runRounds(): Promise<void> {
    const { pollIntervalMs, renewIntervalMs } = this.#options
    const { clock } = this.#life
    const { signal } = this.#ended
    const activity = this.#life.activity('renew leases', {
      initialDelayMs: Math.min(50, renewIntervalMs),
      maxDelayMs: pollIntervalMs,
    })
    let pollAtMs = 0
    let idle: PollRequest['idle']
    while (!signal.aborted) {
      try {
        const seen = await this.#poll(pollAtMs, idle)
        this.#options.onAnswer?.()
        const { waiting } = await this.#round(seen)
        this.#aliveAtMs = clock.monotonic()
        activity.succeeded()
        this.#life.started()
        // Poll sooner if another member is about to release a lease. The jitter spreads the members' polls.
        const waitMs = (waiting ? Math.min(pollIntervalMs, 100) : pollIntervalMs) * (1 + 0.1 * clock.random())
        const nowMs = clock.monotonic()
        pollAtMs = Math.max(nowMs + RETRY_MS, Math.min(nowMs + waitMs, this.#renewAtMs))
        const isIdle = !waiting && pollIntervalMs === POLL_MS
        idle = isIdle ? { rows: seen.rows, untilMs: Math.max(pollAtMs, this.#renewAtMs) } : undefined
      } catch (error) {
        idle = undefined
        if (signal.aborted) return
        if (isPermanent(error)) throw error
        for (const lease of this.#leases.values()) lease.renewalFailed(error)
        pollAtMs = clock.monotonic() + activity.failed(error)
      }
    }
  }

  get #isStopping(): boolean {
    return this.#life.stopping.aborted
  }

  /** Acquires and releases leases as `planRebalance` decides. */
  async #round(seen: LeasePollResult): Promise<{ waiting: boolean }> {
    const { names, owner, share = true, scope } = this.#options
    const unclaimed = this.#reconcile(seen)
    if (this.#isStopping) return { waiting: false }
    await this.#limitDeadlines(seen.ahead)
    for (const lease of unclaimed.filter((lease) => this.#announced.get(lease.name) === lease.epoch)) {
      await releaseLeases(this.#store, [lease], this.#requestLimits())
      seen.holders.delete(lease.name)
    }
    if (share && !seen.members.has(owner)) {
      await this.#acquire(this.#membersScope, [owner])
      seen.members.add(owner)
    }
    if (seen.isPaused !== this.#isPaused)
      this.#life.log.info(seen.isPaused ? 'paused by an operator' : 'resumed by an operator', { scope })
    this.#isPaused = seen.isPaused
    if (seen.isPaused) {
      for (const name of this.#leases.keys()) this.#drainAndRelease(name)
      return { waiting: false }
    }
    const step: RebalancePlan = share
      ? this.#plan(seen)
      : { acquire: names.filter((name) => !seen.holders.has(name)), release: [], waiting: false }
    const granted = unclaimed.filter((lease) => seen.holders.has(lease.name)).map((lease) => lease.name)
    const wanted = [...step.acquire, ...granted]
    const gained = wanted.length > 0 ? await this.#acquire(scope, wanted) : []
    await failpoint('lease.keeper.acquired')
    const before = this.#leases.size
    for (const lease of gained) {
      const announced = this.#announced.get(lease.name) ?? 0n
      if (lease.epoch > announced) this.#gain(lease)
      else await raiseEpoch(this.#store, lease, announced, this.#requestLimits())
    }
    for (const name of step.release) this.#drainAndRelease(name)
    if (this.#leases.size !== before) this.#life.log.debug('leases acquired', { held: this.#leases.size })
    return { waiting: step.waiting || gained.length < wanted.length }
  }

  #plan({ members, holders }: LeasePollResult): RebalancePlan {
    const { owner, names } = this.#options
    return planRebalance({
      me: owner,
      members: [...members],
      names,
      holders,
      leaving: new Set(this.#leaving.keys()),
    })
  }

  /** Waits for the store's next poll, which also renews this keeper's leases if that is due. */
  async #poll(pollAtMs: number, idle: PollRequest['idle']): Promise<LeasePollResult> {
    const { scope, owner, ttlMs, renewIntervalMs, pollIntervalMs } = this.#options
    const { rows, sentAtMs, isRenewal } = await nextLeasePoll(this.#store, {
      scopes: [scope, this.#membersScope],
      watched: PAUSED,
      owner,
      ttlMs,
      pollAtMs,
      idle,
      // Renew with the last poll before the due time, so that a renewal needs no separate statement.
      renewFromMs: this.#renewAtMs - 1.1 * Math.min(pollIntervalMs, POLL_MS),
      ...this.#requestLimits(),
    })
    const own = rows.filter((row) => row.owner === owner && row.scope !== PAUSED)
    if (isRenewal && own.every(isRenewed)) this.#renewAtMs = sentAtMs + renewIntervalMs
    const mine = own.filter((row) => row.scope === scope)
    return {
      rows,
      mine: mine.map((row) => toLease(row, { ttlMs, sentAtMs, readAtMs: sentAtMs })),
      renewed: new Set(mine.filter(isRenewed).map((row) => row.name)),
      holders: new Map(rows.filter((row) => row.scope === scope).map((row) => [row.name, row.owner])),
      members: new Set(rows.filter((row) => row.scope === this.#membersScope).map((row) => row.name)),
      isPaused: rows.some((row) => row.scope === PAUSED && row.name === scope),
      ahead: isRenewal ? rows.filter((row) => Number(row.left_ms) > Number(row.ttl_ms) + ROUNDING_MS) : [],
    }
  }

  async #limitDeadlines(ahead: readonly LeaseRow[]): Promise<void> {
    for (const scope of new Set(ahead.map((row) => row.scope))) {
      const names = ahead.filter((row) => row.scope === scope).map((row) => row.name)
      await this.#write((tx) => limitDeadlines(tx, scope, names))
    }
  }

  #write(work: (tx: BegunTransaction) => Promise<unknown>): Promise<unknown> {
    return this.#store.transaction(work, {
      isolation: 'read-committed',
      urgent: true,
      ...this.#requestLimits(),
    })
  }

  /**
   * Extends or ends each held lease to match the store. The store may list additional leases for this owner,
   * for example after a lost reply. Returns those additional leases.
   */
  #reconcile({ mine, renewed }: LeasePollResult): Lease[] {
    const stored = new Map(mine.map((lease) => [lease.name, lease]))
    for (const held of [...this.#leases.values()]) {
      const lease = stored.get(held.name)
      if (lease?.epoch !== held.epoch)
        held.end('it has expired at the store, or another owner has taken it over')
      // Only a renewal may extend the deadlines. The stored expiry time alone is not reliable, because the
      // store's clock may have been wrong.
      else if (renewed.has(held.name)) held.renewed(lease)
    }
    return mine.filter(({ name }) => !this.#leases.has(name) && !this.#leaving.has(name))
  }

  #acquire(scope: string, names: readonly string[]): Promise<Lease[]> {
    const { owner, ttlMs } = this.#options
    // The cleanup may have deleted the lease that bears this owner's name, while the process was frozen. Its new
    // row must not repeat an epoch, because statements that still run under that epoch would take effect.
    const firstEpoch = (this.#announced.get(owner) ?? 0n) + 1n
    const wanted = { scope, names, owner, ttlMs, firstEpoch }
    return acquireAll(this.#store, { ...wanted, skipLocked: true, ...this.#requestLimits() })
  }

  #gain(lease: Lease): void {
    if (this.#isStopping || this.#leases.has(lease.name)) return
    const { onGained, onLost } = this.#options
    const held = new KeptLease(lease, this.#leaseDeadlines)
    this.#announced.set(lease.name, lease.epoch)
    // If the reply arrived after the lease's deadline, the next round releases the lease and retries.
    if (!this.#leaseDeadlines.watch(held)) return
    this.#leases.set(lease.name, held)
    held.signal.addEventListener(
      'abort',
      () => {
        this.#leases.delete(lease.name)
        this.#reportStall(held)
        this.#call('onLost', () => onLost?.(held))
      },
      { once: true },
    )
    this.#call('onGained', () => onGained(held))
  }

  /**
   * Warns if a lease's expiry was noticed late. After failed renewals, the timer fires on time, so a delay
   * means that this process was blocked or suspended.
   */
  #reportStall({ scope, usableUntilMs, ttlMs }: KeptLease): void {
    const nowMs = this.#life.clock.monotonic()
    if (this.#aliveAtMs === undefined || nowMs - usableUntilMs < LATE_TIMER_MS) return
    this.#life.log.warn(
      'lost a lease, because the event loop was blocked or the process was suspended, so work may run again; ' +
        'move long computations to a worker thread, or raise ttlMs',
      { scope, blockedMs: Math.round(nowMs - this.#aliveAtMs), ttlMs },
    )
    this.#aliveAtMs = undefined
  }

  /** Waits for the work under one lease to end, and then releases the lease. Renewals continue until then. */
  #drainAndRelease(name: string): void {
    const held = this.#leases.get(name)
    if (held === undefined || this.#leaving.has(name)) return
    const leave = async (): Promise<void> => {
      await this.#drain(held)
      await failpoint('lease.keeper.drained')
      held.end('it was released')
      // If the release fails, the next round finds the leftover lease and releases it.
      await this.#releaseDrained(held).catch((error: unknown) => {
        if (!this.#isStopping)
          this.#life.log.warn('could not release a lease; it expires by itself', { lease: name, error })
      })
      this.#leaving.delete(name)
    }
    this.#leaving.set(name, leave())
  }

  async #drain(held: KeptLease): Promise<void> {
    const { onDrain, drainTimeoutMs } = this.#options
    const { aborting, clock, log } = this.#life
    if (onDrain === undefined || drainTimeoutMs === 0 || aborting.aborted) return
    const drained = new AbortController()
    // If the worker is stopping, no timer is needed here. The worker fires `aborting` at its own timeout.
    const late = this.#isStopping ? undefined : clock.sleep(drainTimeoutMs, drained.signal).catch(() => {})
    try {
      const ends = [
        Promise.resolve(onDrain(held)),
        aborted(held.signal, drained.signal),
        aborted(aborting, drained.signal),
      ]
      await Promise.race(late === undefined ? ends : [...ends, late])
    } catch (error) {
      log.error('onDrain threw an error', { lease: held.name, error })
    } finally {
      drained.abort()
    }
  }

  /**
   * Drains and releases all leases. Removes this keeper from the list of members first, so that the other
   * keepers acquire each released lease immediately.
   */
  async #leave(): Promise<void> {
    if (this.#options.share !== false) await this.#release([this.#membersScope])
    for (const name of [...this.#leases.keys()]) this.#drainAndRelease(name)
    await Promise.all(this.#leaving.values())
  }

  async #release(scopes: readonly string[]): Promise<void> {
    const { owner, renewIntervalMs } = this.#options
    await this.#store
      .transaction((tx) => releaseOwned(tx, { scopes, owner }), {
        isolation: 'read-committed',
        timeoutMs: renewIntervalMs,
        urgent: true,
      })
      .catch((error: unknown) => {
        if (!isPermanent(error))
          this.#life.log.warn('could not release leases; they expire by themselves', { error })
      })
  }

  /** Runs an application callback and logs its errors, so that they cannot interrupt a state change. */
  #call(what: string, callback: () => unknown): void {
    const report = (error: unknown): void => this.#life.log.error(`${what} threw an error`, { error })
    try {
      const result = callback()
      if (result instanceof Promise) result.catch(report)
    } catch (error) {
      report(error)
    }
  }

  #requestLimits(): { timeoutMs: number; signal: AbortSignal } {
    return { timeoutMs: this.#options.renewIntervalMs, signal: this.#ended.signal }
  }
}

interface LeasePollResult {
  readonly rows: readonly LeaseRow[]
  readonly mine: readonly Lease[]
  readonly holders: Map<string, string>
  readonly members: Set<string>
  /** The names of the leases in `mine` that this poll has renewed. */
  readonly renewed: ReadonlySet<string>
  readonly isPaused: boolean
  /** The leases that last longer than their time to live, because the store's clock was set back. */
  readonly ahead: readonly LeaseRow[]
}

const POLL_MS = 1_000
const LATE_TIMER_MS = 100
/** The pause before a renewal is repeated because a row was locked. */
const RETRY_MS = 10

function isRenewed(row: LeaseRow): boolean {
  return Number(row.is_renewed) === 1
}
