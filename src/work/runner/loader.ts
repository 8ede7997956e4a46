import { failpoint } from '../../core/diagnostics/failpoint.ts'
import type { Log } from '../../core/diagnostics/log.ts'
import { CLOCK_TOLERANCE_MS } from '../../core/time/clock-tolerance.ts'
import { deferred } from '../../core/time/deferred.ts'
import { after } from '../../core/time/timer.ts'
import { DueFloor, FULL_READ_MS } from '../../primitives/worker/due-floor.ts'
import { WATCH_MS } from '../../primitives/worker/idle-watch.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import { type ClaimedItem, claimOwn, claimScheduled } from '../claim/claim.ts'
import { type Claimed, type ClaimPlan, ClaimPlanner } from '../claim/claim-planner.ts'
import { isFullRead, logTooLate, markRead, readEvents } from '../claim/events.ts'
import type { KeyWalk } from '../claim/key-walk.ts'
import { markOverdue } from '../claim/overdue.ts'
import {
  type DueKind,
  type Floors,
  firstWork,
  hasExpiredRunner,
  type PollResult,
  pollKinds,
  type Wanted,
} from '../claim/poll.ts'
import { claimQuotas } from '../claim/quota-claim.ts'
import { sweep } from '../claim/release.ts'
import { SUSPECT_CRASHES } from '../claim/scheduler.ts'
import { wakeEarly } from '../claim/wake-early.ts'
import type { ResolvedDefinition } from '../definition/definition.ts'
import type { Guard } from '../journal/claim-guard.ts'
import type { Journal } from '../journal/journal.ts'
import type { WorkRun } from '../replay/work-run.ts'
import type { Holder } from '../rows/holders.ts'
import { scopeOf } from '../rows/rows.ts'
import type { Signal } from '../rows/signals.ts'
import type { DeclaredSchedule } from '../schedules/declared-schedules.ts'
import { OrderedJobs } from './ordered-jobs.ts'
import { PollPlanner } from './poll-planner.ts'
import { Prefetcher } from './prefetcher.ts'
import type { RunnerLease } from './runner-lease.ts'
import { StoreTime } from './store-time.ts'
import type { WorkInMemory } from './work-in-memory.ts'

/** The longest time for which a claim waits for the jobs of the previous one. See `#gather`. */
const GATHER_MAX_MS = 25

interface LoaderOptions {
  readonly store: Store
  readonly known: ReadonlyMap<string, ResolvedDefinition>
  readonly log: Log
  readonly lease: RunnerLease
  readonly stopping: AbortSignal
  readonly runs: WorkInMemory
  readonly journal: Journal
  readonly pollIntervalMs: number
  readonly schedules: readonly DeclaredSchedule[]
  onRegistered(): void
  onRequested(definition: ResolvedDefinition): void
  onMarked(definition: ResolvedDefinition): void
  /** True if the runner may begin items of this kind. */
  isOpen(name: string): boolean
  /** Called if a schedule of this kind may be due. */
  onTick(definition: ResolvedDefinition): void
  start(claimed: ClaimedItem, guard: Guard): WorkRun | undefined
}

/**
 * The I/O of a runner's loop: polls, repairs, delivers events to the items in memory, and claims.
 * `PollPlanner` decides on the repairs, and `ClaimPlanner` on the claims.
 */
export class WorkLoader {
  /** The result of the latest poll. */
  seen: PollResult | undefined
  /** Resolves when the latest claim has failed, or its items are in memory and `#gather` has returned. */
  loaded: Promise<unknown> = Promise.resolve()
  readonly polls: PollPlanner
  readonly claims: ClaimPlanner
  readonly time: StoreTime
  readonly prefetcher: Prefetcher
  readonly ordered: OrderedJobs
  readonly #parts: LoaderOptions
  readonly #wanted: Wanted
  readonly #floor: DueFloor
  /**
   * For each kind, the key at which the next claim continues its key-by-key search. See claim/candidates.ts.
   */
  readonly #walks = new Map<string, KeyWalk>()
  readonly #unblocked = new Set<string>()
  #suspects: WorkRun[] = []
  #isLoading = false
  #isPrefetching = false
  /** The items that have left memory without a write since the latest sweep, and whose attempts may still be running. */
  readonly #droppedRunning = new Set<string>()

  constructor(parts: LoaderOptions) {
    this.#parts = parts
    const { store, known, lease, runs, schedules, pollIntervalMs } = parts
    this.polls = new PollPlanner(pollIntervalMs)
    this.time = new StoreTime(store.clock)
    this.prefetcher = new Prefetcher({
      ...parts,
      start: (holder, claimed) => this.#start(holder, claimed),
      sweepSoon: () => this.polls.sweepSoon(),
    })
    this.ordered = new OrderedJobs({
      store,
      known,
      mayContinue: (name) =>
        parts.isOpen(name) && !this.claims.isDue(name) && !(runs.isBehind && runs.shares.areContested),
      start: (holder, claimed) => this.#start(holder, claimed),
      sweepSoon: () => this.polls.sweepSoon(),
    })
    this.#floor = new DueFloor(store, 'work')
    this.claims = new ClaimPlanner({
      known,
      ticking: new Set(schedules.map(({ definition }) => definition.name)),
      shares: runs.shares,
      prefetched: runs.prefetched,
      hasQuotaClaim: store.dialect.writableCte,
      pollIntervalMs,
    })
    this.#wanted = {
      kinds: [...known.keys()],
      owner: lease.owner,
      declared: schedules.map(({ name }) => name),
    }
  }

  get isReady(): boolean {
    return !this.polls.isNew
  }

  /** True while the runner holds the lease under which it has registered its kinds in `work_runner`. */
  get isLive(): boolean {
    return this.polls.isLive(this.#parts.lease.holder?.leaseEpoch)
  }

  /**
   * The claim in flight, if the runner has a backlog and will claim again right after it. The journal then
   * delays completions, so that they share a commit.
   */
  get claimOfBacklog(): Promise<unknown> | undefined {
    const { store, runs } = this.#parts
    // Finished jobs keep their slots if too many completions wait. No claim would follow then.
    if (runs.prefetched.size > 0 && !runs.admitsEnds) return undefined
    if (this.#isPrefetching) return this.loaded
    if (runs.prefetched.size > 0 && runs.isBehind) return runs.prefetched.changed
    // On PostgreSQL, the journal should wait only for a claim that has reserved slots, as the quota claim
    // does, or that is gathering its jobs. The next such claim can share a statement with the journal's writes.
    const isInFlight = store.dialect.singleWriter
      ? this.#isLoading
      : runs.shares.claimed > 0 || runs.onSlotFreed !== undefined
    return isInFlight && this.claims.hasBacklog(store.clock.monotonic()) ? this.loaded : undefined
  }

  /**
   * Returns an SQL condition that tells an idle runner when to wake up. It is true if a poll would soon find something
   * to do, or if the store's clock has jumped.
   */
  needsPoll(): Sql {
    const { store } = this.#parts
    const { nowMs, isOneOf } = store.dialect
    if (this.polls.isSweepRequested) return sql`true`
    const soon = sql`${nowMs} + ${WATCH_MS}`
    const hasClockJumped = sql`abs(${nowMs} - ${this.time.nowMs()}) > ${CLOCK_TOLERANCE_MS}`
    const hasPauseChanged = sql`(is_paused = 1) <> (${isOneOf(sql`kind`, 'text', this.seen?.paused ?? [])})`
    const hasWorkSoon = sql`(due_at_ms <= ${soon} or tick_at_ms <= ${soon} or unread is not null)`
    return sql`
      ${hasClockJumped}
      or ${hasExpiredRunner(store)}
      or exists (
        select 1
        from ${firstWork(store, this.#wanted)}
        where ${hasPauseChanged}
          or requested is not null
          or marked is not null
          or (is_paused = 0 and ${hasWorkSoon})
      )`
  }

  /** Call it when an item has left memory without a write, so that its row may still be marked as held. */
  dropped(run: WorkRun | undefined): void {
    if (run && (!run.activity.idle || run.attempts.awaitsLateOutcome)) this.#droppedRunning.add(run.id)
    this.polls.sweepSoon()
  }

  /** Looks for work once. Returns the delay in milliseconds until more work is expected, or Infinity. */
  async poll(): Promise<number> {
    const { store, lease } = this.#parts
    const { claims } = this
    const { clock } = store
    if (claims.hasBacklog(clock.monotonic())) return this.#fillSlots()
    const countLimit = claims.beginPoll(this.seen?.peers ?? 0)
    const seen = await this.#pollKinds(countLimit)
    const { holder } = lease
    if (holder === undefined) return Infinity
    if (await this.#repair(holder, seen)) return 0
    const { due, unread, ticking, marked } = seen
    for (const name of marked) {
      this.ordered.found(name)
      this.#parts.onMarked(this.#parts.known.get(name) as ResolvedDefinition)
    }
    for (const name of ticking) this.#parts.onTick(this.#parts.known.get(name) as ResolvedDefinition)
    // Events can make items due, so the next poll follows immediately.
    const hasMoreEvents = unread.length > 0 && (await this.#deliverEvents(holder, unread))
    if (this.polls.takeOverdueTurn(seen, clock.monotonic()))
      await this.#markOverdue(due.map(({ name }) => name))
    claims.polled(due, countLimit, clock.monotonic())
    const waitMs = await this.#fillSlots()
    // The floor may hide an item, so even a long poll interval must not delay the poll without it.
    if (!hasMoreEvents) return this.#floor.ms > 0 ? Math.min(waitMs, FULL_READ_MS) : waitMs
    claims.noticed((name) => unread.includes(name))
    return 0
  }

  /**
   * Executes the planner's next claim, if it has one. Returns the delay until more work is expected, or
   * Infinity.
   */
  async #fillSlots(): Promise<number> {
    const { store, lease, runs, stopping } = this.#parts
    const { claims } = this
    const { holder } = lease
    const nowMs = store.clock.monotonic()
    runs.isBehind = claims.isBehind(nowMs)
    if (holder === undefined || stopping.aborted) return Infinity
    const plan = claims.next({ nowMs, peers: this.seen?.peers ?? 0, room: runs.slowStart.room })
    if (typeof plan === 'number') return plan
    const loading = this.#load(holder, plan)
    this.loaded = loading.catch(() => {})
    const waitMs = await loading
    runs.isBehind = claims.isBehind(store.clock.monotonic())
    return waitMs
  }

  /** Claims due items and runs them. Returns the delay until more work is expected, or Infinity. */
  async #load(holder: Holder, plan: ClaimPlan): Promise<number> {
    const { store, runs, journal } = this.#parts
    const claimed = new Map<string, number>()
    let left = plan.maxCount
    const beganAtMs = store.clock.monotonic()
    this.#isLoading = true
    const prefetching = new Set(plan.heads.filter(({ prefetches }) => prefetches).map(({ name }) => name))
    this.#isPrefetching = prefetching.size > 0
    const startAll = async (items: readonly ClaimedItem[]): Promise<void> => {
      await failpoint('work.claimed')
      const waiting: ClaimedItem[] = []
      for (const item of items) {
        const { id, name } = item.row
        claimed.set(name, (claimed.get(name) ?? 0) + 1)
        if (prefetching.has(name) && !runs.has(id)) waiting.push(item)
        else this.#start(holder, item)
      }
      left -= items.length - waiting.length
      runs.shares.claimed = 0
      this.prefetcher.add(holder, waiting)
    }
    try {
      const { heads: quotas, isContested } = plan
      if (quotas.length > 0) {
        runs.shares.claimed = quotas.reduce((sum, { count, prefetches }) => sum + (prefetches ? 0 : count), 0)
        await startAll(await claimQuotas(store, journal, { holder, quotas, isContested }))
      }
      const scheduled = left > 0 ? this.claims.forScheduler(plan, claimed) : []
      if (scheduled.length > 0) {
        // A finished item counts towards its limits until its final state has committed. So commit the
        // pending writes of finished items first, which frees their slots for this claim.
        if (scheduled.some(({ definition }) => definition.isLimited)) await journal.flush()
        await startAll(await this.#claimScheduled(holder, scheduled, left))
      }
      const waitMs = this.claims.claimed(plan, scheduled, claimed, store.clock.monotonic())
      if (scheduled.length === 0 && prefetching.size === 0)
        await this.#gather(claimed, store.clock.monotonic() - beganAtMs)
      return waitMs
    } catch (error) {
      this.polls.sweepSoon() // the claim may have committed
      this.claims.noticed()
      throw error
    } finally {
      this.#isLoading = false
      this.#isPrefetching = false
      runs.shares.claimed = 0
      this.prefetcher.beginSoon()
    }
  }

  /**
   * In a backlog, waits briefly for the claimed jobs to end, so that one claim replaces them all. Otherwise the
   * first job to end would trigger a claim, and the jobs would split into two groups that wait for each other's
   * claim. It does not wait if an earlier job has outlasted the claim, because the new ones are then likely to
   * be slow too.
   */
  async #gather(claimed: Claimed, claimMs: number): Promise<void> {
    const { store, runs } = this.#parts
    const kinds = [...claimed]
    const haveEnded = () => kinds.every(([name]) => runs.shares.activeOf(name) === 0)
    const hasEarlier = kinds.some(([name, count]) => runs.shares.activeOf(name) > count)
    if (hasEarlier || haveEnded() || !this.claims.hasBacklog(store.clock.monotonic())) return
    const ended = deferred<void>()
    const late = after(store.clock, Math.min(2 * claimMs, GATHER_MAX_MS), ended.resolve)
    runs.onSlotFreed = () => haveEnded() && ended.resolve()
    await ended.promise
    runs.onSlotFreed = undefined
    late.cancel()
  }

  async #markOverdue(due: readonly string[]): Promise<void> {
    const { store, known } = this.#parts
    const limited = [...known.values()].filter(({ name, isLimited }) => isLimited && due.includes(name))
    for (const { name } of limited) await markOverdue(store, name)
  }

  async #pollKinds(maxCount: number): Promise<PollResult> {
    const { store, known, runs, log } = this.#parts
    const askedAtMs = store.clock.monotonic()
    const found = await this.#floor.poll(
      (floorMs) => pollKinds(store, { ...this.#wanted, maxCount, floors: this.#floorsBelow(floorMs) }),
      () => [],
    )
    if (this.time.observe(found.nowMs, askedAtMs).wasSetBack) this.polls.clockWasSetBack()
    const before = this.seen?.paused ?? []
    this.seen = found
    for (const name of found.requested) this.#parts.onRequested(known.get(name) as ResolvedDefinition)
    for (const name of before)
      if (!found.paused.includes(name)) log.info('resumed by an operator', { scope: scopeOf(name) })
    for (const name of found.paused) {
      if (!before.includes(name)) log.info('paused by an operator', { scope: scopeOf(name) })
      for (const run of runs.of(name)) run.activity.yield()
      this.prefetcher.handBackWhere((row) => row.name === name)
    }
    return found
  }

  /** Keeps each kind's floor at its own first item, so that one kind's backlog does not slow the polls of the others. */
  #floorsBelow(floorMs: number): Floors | undefined {
    if (floorMs === 0) return undefined
    return (kind) => Math.min(floorMs, this.seen?.firstDueMs.get(kind) ?? Infinity)
  }

  /**
   * Cleans up after a crash, a lost lease, a failover or a clock jump. Returns true if items may now be due.
   */
  async #repair(holder: Holder, seen: PollResult): Promise<boolean> {
    const { store, known, lease, stopping } = this.#parts
    if (stopping.aborted) return false
    const { sweeps, registers, wakes } = this.polls.repairsAfter(
      seen,
      holder.leaseEpoch,
      store.clock.monotonic(),
    )
    if (registers) await failpoint('work.takeover')
    const released = sweeps ? await this.#sweep(holder, seen.hasExpiredRunner) : 0
    if (!wakes) return released > 0
    if (registers) await lease.register()
    if (registers) await this.ordered.adopt()
    await wakeEarly(store, ...known.keys())
    this.polls.woke(holder.leaseEpoch)
    if (registers) this.#parts.onRegistered()
    return true
  }

  /** Returns the number of released items. */
  async #sweep(holder: Holder, hasExpiredRunner: boolean): Promise<number> {
    const { store, runs, lease } = this.#parts
    const { isAfterOutage, wasLostInOutage } = lease
    this.polls.sweepBegins(store.clock.monotonic(), { isAfterOutage })
    const seen = {
      hasExpiredRunner,
      isAfterOutage,
      wasLostInOutage,
      isInMemory: (id: string) => runs.keeps(id) || this.prefetcher.keeps(id),
      claimsAnswered: () => this.ordered.answered(),
    }
    this.prefetcher.retryHandBacks()
    const dropped = [...this.#droppedRunning]
    const { released, own } = await sweep(store, holder, seen)
    if (own.length > 0) {
      const claiming = claimOwn(store, holder, own).then((claimed) => this.#startOwn(holder, claimed))
      this.loaded = claiming.catch(() => this.polls.sweepSoon())
      await claiming
    }
    for (const id of dropped) this.#droppedRunning.delete(id)
    await this.ordered.sweep()
    return released
  }

  /**
   * The jobs can outnumber the slots, because they include those whose completions have not committed, and those of
   * a claim whose reply was lost. So only the jobs that were running continue at once.
   */
  #startOwn(holder: Holder, claimed: readonly ClaimedItem[]): void {
    const { prefetched } = this.#parts.runs
    const mustWait = ({ row }: ClaimedItem) => prefetched.takes(row.name) && !this.#droppedRunning.has(row.id)
    for (const one of claimed) if (!mustWait(one)) this.#start(holder, one)
    this.prefetcher.add(holder, claimed.filter(mustWait))
  }

  /**
   * Hands events to the items in memory, and wakes the other items. Returns true if another poll may find
   * more work.
   */
  async #deliverEvents(holder: Holder, names: readonly string[]): Promise<boolean> {
    const { store, runs } = this.#parts
    const events = await readEvents(store, names, holder.owner)
    await failpoint('work.events')
    // A job that was cancelled while it waited for a slot must not begin.
    this.prefetcher.handBackWhere(({ id }) => events.some(({ workId }) => workId === id))
    const byRun = new Map<WorkRun, Signal[]>()
    const others: Signal[] = []
    for (const event of events) {
      const run = runs.get(event.workId)
      if (run === undefined || run.over || run.row.incarnation !== event.incarnation) others.push(event)
      else byRun.set(run, [...(byRun.get(run) ?? []), event])
    }
    for (const [run, signals] of byRun) run.receive(signals)
    const delivered = [...byRun.values()].flat()
    const { count: marked, missed } = await markRead(store, holder, { delivered, others })
    await logTooLate(store, this.#parts.log, missed)
    return marked > delivered.length || (marked > 0 && isFullRead(events))
  }

  #claimScheduled(holder: Holder, due: readonly DueKind[], maxCount: number): Promise<ClaimedItem[]> {
    const { store, known, runs } = this.#parts
    const { shares } = runs
    this.#suspects = this.#suspects.filter((run) => !run.over)
    return claimScheduled(store, {
      holder,
      due,
      walks: this.#walks,
      unblocked: this.#unblocked,
      known,
      shares,
      maxCount,
      suspects: this.#suspects.filter((run) => !run.activity.idle).map(({ row }) => row.crashes),
      reserve(count) {
        shares.claimed = count
      },
    })
  }

  #start(holder: Holder, claimed: ClaimedItem): void {
    const run = this.#parts.start(claimed, { ...holder, epoch: claimed.row.epoch })
    if (run === undefined) this.polls.sweepSoon()
    else if (claimed.row.crashes >= SUSPECT_CRASHES) this.#suspects.push(run)
  }
}
