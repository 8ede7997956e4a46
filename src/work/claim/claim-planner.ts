/**
 * Plans a runner's claims: whether the next one needs a poll first, and how many items of each kind it takes.
 * It also chooses between the two ways to claim: the *quota claim* (quota-claim.ts), which is one statement,
 * and the *scheduler* (claim.ts), which needs a transaction. Uses no clock and no I/O: runner/loader.ts
 * passes the time, executes each plan, and reports how many items it claimed.
 *
 * The runner is in one of two states:
 * - *polling*: each claim follows a poll, which has counted the due items of each kind.
 * - *backlog*: the latest poll has stopped counting at its limit, so many items are due. Claims then follow
 *   each other without a poll. The state ends when a claim gets less than it has asked for, a notification of
 *   new work arrives, or `BACKLOG_POLL_MS` have passed.
 *
 * Each kind is in one of three states:
 * - *heads*: the quota claim takes the kind's first due items, in the same statement that records the results
 *   of finished items. If a limit has left slots free in the previous claim, and the kind has a limit per key,
 *   the claim *walks* the keys instead, and takes the first items of each.
 * - *scheduled*: the scheduler chooses the kind's items. That is needed for rates, for limits that differ by key,
 *   and for items that are suspected of crashing their runner. It is also needed if the quota claim has left slots
 *   free because of a limit and cannot walk the keys, or if its walk has returned nothing.
 * - *resting*: the scheduler or a walk has found fewer items than it had slots for. The kind is left out until
 *   one of its items leaves its slot, a notification names the kind, or `BACKLOG_POLL_MS` have passed. Otherwise
 *   one job that waits for its rate would add a transaction to each claim of the other kinds.
 *
 * In a backlog of short jobs, a claim also takes *extra* jobs, for which no slot is free yet. See prefetched.ts.
 *
 * Invariant: the planner never delays due work for longer than `BACKLOG_POLL_MS`, or than the poll interval
 * if that is shorter. In a backlog, the loader can add a short wait for running jobs (`GATHER_MAX_MS`).
 */
import type { ResolvedDefinition } from '../definition/definition.ts'
import { hasKeyFunctions } from '../rows/key-limits.ts'
import { FairShare } from './fair-share.ts'
import { COUNT_MAX, type DueKind } from './poll.ts'
import { PREFETCH_MAX, type Prefetched } from './prefetched.ts'
import { CLAIMED_MAX, type Quota } from './quota-claim.ts'
import { hasRate } from './rates.ts'
import { divideSlots, SUSPECT_CRASHES } from './scheduler.ts'
import type { SlotShares } from './slot-shares.ts'

const BACKLOG_POLL_MS = 200

interface PlannerOptions {
  readonly known: ReadonlyMap<string, ResolvedDefinition>
  /**
   * The kinds that are started by schedules declared in the code. A scheduled run does not need a free slot.
   */
  readonly ticking: ReadonlySet<string>
  readonly shares: SlotShares
  readonly prefetched: Prefetched
  /**
   * Whether a claim can be a single statement (see quota-claim.ts). False on SQLite, where the scheduler
   * claims all items.
   */
  readonly hasQuotaClaim: boolean
  readonly pollIntervalMs: number
}

interface Situation {
  readonly nowMs: number
  /** The number of other runners that run at least one of this runner's kinds. */
  readonly peers: number
  /** How many items may begin now. See slow-start.ts. */
  readonly room: number
}

interface PlannedKind extends DueKind, Quota {
  /** True if the count includes jobs that have no slot yet. See prefetched.ts. */
  readonly prefetches: boolean
}

export interface ClaimPlan {
  /** The kinds to claim with a single statement (see quota-claim.ts), each with its number of items. */
  readonly heads: readonly PlannedKind[]
  /** The kinds that the scheduler claims. */
  readonly scheduled: readonly PlannedKind[]
  /** True if there are too few free slots for all kinds, so that priority decides which items are claimed. */
  readonly isContested: boolean
  /** The maximum number of items for the quota claim and the scheduler together. */
  readonly maxCount: number
  /**
   * How many of the due items this runner may take, so that other runners get some too. See fair-share.ts.
   */
  readonly share: number
}

/** The number of items that were claimed, by kind. */
export type Claimed = ReadonlyMap<string, number>

export class ClaimPlanner {
  readonly #options: PlannerOptions
  readonly #share = new FairShare()
  /**
   * The due items of the latest poll that no claim has taken yet, by kind. If the poll has stopped counting
   * at its limit, the count is Infinity.
   */
  #due: readonly DueKind[] = []
  /** True once a claim has used the latest poll. */
  #isRepeated = false
  /** The time until which claims need no poll: the end of the state *backlog*. */
  #backlogUntilMs = 0
  /** True if a notification of new work has arrived since the latest poll began. */
  #hasNotice = false
  /**
   * The kinds whose latest claim returned all the items that it asked for. The quota claim may take these
   * kinds, even if they have limits or compete for slots.
   */
  readonly #unhindered = new Set<string>()
  readonly #restsUntilMs = new Map<string, number>()

  constructor(options: PlannerOptions) {
    this.#options = options
  }

  /** True if the next claim needs no poll. */
  hasBacklog(nowMs: number): boolean {
    return nowMs < this.#backlogUntilMs
  }

  /** True if the store may have due items that the runner would claim as soon as it has a free slot. */
  isBehind(nowMs: number): boolean {
    return this.#claimable(nowMs).length > 0
  }

  /** True if the latest poll has found due items of this kind that no claim has taken yet. */
  isDue(name: string): boolean {
    return this.#due.some((kind) => kind.name === name)
  }

  // --- events ----------------------------------------------------------------------------------------------

  /**
   * Records that the store has work that the latest poll may not have seen. If a kind matches `concerns` and
   * was being skipped (*resting*), the next claim includes it again.
   */
  noticed(concerns: (name: string) => boolean = () => false): void {
    this.#backlogUntilMs = 0
    this.#hasNotice = true
    for (const name of this.#restsUntilMs.keys()) if (concerns(name)) this.#restsUntilMs.delete(name)
  }

  /**
   * Records that the runner has room again. If an item has left its slot or has ended, pass its kind as
   * `name`. Returns true if that kind was being skipped by claims (*resting*) until now.
   */
  slotFreed(name: string | undefined): boolean {
    this.#share.slotFreed()
    return name !== undefined && this.#restsUntilMs.delete(name)
  }

  /** Call it before a poll. Returns the number up to which the poll must count the due items of a kind. */
  beginPoll(peers: number): number {
    this.#backlogUntilMs = 0
    this.#hasNotice = false
    return Math.min(COUNT_MAX, this.#options.shares.free * (1 + peers) + 1)
  }

  polled(due: readonly DueKind[], countLimit: number, nowMs: number): void {
    this.#isRepeated = false
    this.#due = due.map((kind) => ({
      ...kind,
      count: kind.count < countLimit ? kind.count : Infinity,
      // A claim normally skips items that were due before `sinceMs`. However, an item with an earlier due
      // time can commit after this poll. If the kind has a per-key limit, later items with the same key must
      // not overtake that item, so the claim skips nothing.
      sinceMs: this.#definitionOf(kind).options.concurrencyPerKey === undefined ? kind.sinceMs : 0,
    }))
    if (!this.#hasNotice && this.#due.some(({ count }) => count === Infinity))
      this.#backlogUntilMs = nowMs + this.#pauseMs
  }

  // --- decisions -------------------------------------------------------------------------------------------

  /**
   * Returns the plan for the next claim. If no claim is possible now, returns the time in milliseconds after
   * which to ask again, or Infinity.
   */
  next({ nowMs, peers, room }: Situation): ClaimPlan | number {
    const due = this.#claimable(nowMs)
    const extra = this.#planPrefetch(due, nowMs)
    const wanted = due.filter((kind) => extra.has(kind.name) || this.#isWanted(kind, nowMs))
    if (due.length === 0) this.#share.leftNone()
    if (wanted.length === 0) return this.#restMs(nowMs)
    const pauseMs = this.#share.pauseMs(nowMs)
    if (pauseMs > 0) return pauseMs
    if (room === 0 && extra.size === 0) return Infinity
    const share = this.#share.of(sumOf(due), 1 + peers)
    return { ...this.#divide(wanted, Math.min(share, room), extra), share }
  }

  /**
   * Returns the kinds that the scheduler must claim after the quota claim has run. This includes kinds for
   * which the quota claim returned no items, if a limit or a priority may have been the reason.
   */
  forScheduler({ heads, scheduled, isContested }: ClaimPlan, claimed: Claimed): PlannedKind[] {
    const gotNone = ({ name, definition }: PlannedKind): boolean =>
      isContested ? claimed.size === 0 : definition.isLimited && !claimed.has(name)
    return [...scheduled, ...heads.filter(gotNone)]
  }

  /**
   * Records how many items were claimed under a plan. Returns the time in milliseconds after which the runner
   * must look for work again, or Infinity.
   */
  claimed(plan: ClaimPlan, scheduled: readonly PlannedKind[], claimed: Claimed, nowMs: number): number {
    const planned = [...plan.heads, ...plan.scheduled]
    const count = [...claimed.values()].reduce((sum, one) => sum + one, 0)
    const isShort = count < sumOf(planned)
    for (const kind of planned) {
      const isHindered = isShort && (plan.isContested || (claimed.get(kind.name) ?? 0) < kind.count)
      if (isHindered) this.#unhindered.delete(kind.name)
      else if (kind.count > 0) this.#unhindered.add(kind.name)
      const mayRest = kind.definition.isLimited || this.#options.ticking.has(kind.name)
      const isExhausted = isHindered || (kind.count === 0 && !claimed.has(kind.name))
      const wasSearched = scheduled.includes(kind) || (kind.walks && plan.heads.includes(kind))
      if (mayRest && isExhausted && wasSearched) this.#restsUntilMs.set(kind.name, nowMs + this.#pauseMs)
    }
    const wasRepeated = this.#isRepeated
    this.#isRepeated = true
    this.#due = this.#due
      .map((kind) => ({ ...kind, count: kind.count - (claimed.get(kind.name) ?? 0) }))
      .filter((kind) => kind.count > 0)
    const hasRoom = this.#claimable(nowMs).some((kind) => this.#roomFor(kind) > 0)
    if (hasRoom && count === plan.share) {
      this.#share.leftSome(nowMs)
      return this.#share.pauseMs(nowMs)
    }
    this.#share.leftNone()
    // Leave the *backlog* state only if the claim returned fewer items of some kind than it asked for. Free
    // slots alone do not show that the backlog is empty, because running items may have finished during the
    // claim.
    const hasRunDry = planned.some(
      (kind) => !this.#isResting(kind, nowMs) && (claimed.get(kind.name) ?? 0) < kind.count,
    )
    if (isShort && hasRunDry) this.#backlogUntilMs = 0
    return hasRoom && (count > 0 || wasRepeated) ? 0 : this.#restMs(nowMs)
  }

  /**
   * Returns how many jobs of each kind to claim besides those for free slots. If kinds compete for slots, the jobs
   * that wait would get all of them, so either all due kinds are prefetched or none is.
   */
  #planPrefetch(due: readonly DueKind[], nowMs: number): ReadonlyMap<string, number> {
    const { prefetched, shares } = this.#options
    const short = due.filter(
      ({ name, count, crashes }) =>
        count === Infinity && crashes === 0 && this.#unhindered.has(name) && prefetched.isShort(name, nowMs),
    )
    const rivals = shares.areContested ? this.#due.length : 1
    if (short.length < rivals || short.every(({ name }) => prefetched.isStocked(name))) return new Map()
    const counts = short.map(({ name }) => {
      const slots = Math.min(shares.limitOf(name), shares.slots / rivals)
      return [name, prefetched.plan(name, slots, short.length)] as const
    })
    return new Map(counts.filter(([, count]) => count > 0))
  }

  /** Divides the free slots among the kinds, and assigns each kind to the quota claim or to the scheduler. */
  #divide(
    wanted: readonly DueKind[],
    maxCount: number,
    extra: ReadonlyMap<string, number>,
  ): Omit<ClaimPlan, 'share'> {
    const { shares, hasQuotaClaim } = this.#options
    const asked = new Map(wanted.map((kind) => [kind.name, Math.min(kind.count, this.#roomFor(kind))]))
    const claimedMax = extra.size > 0 ? CLAIMED_MAX - PREFETCH_MAX : CLAIMED_MAX
    const counts = divideSlots(asked, { shares, maxCount: Math.min(maxCount, claimedMax) })
    const asking = [...asked].filter(([, count]) => count > 0)
    const isContested =
      (asking.length > 1 && asking.some(([name, count]) => (counts.get(name) as number) < count)) ||
      (extra.size > 1 && shares.areContested)
    const kinds = wanted.map((kind) => {
      const definition = this.#definitionOf(kind)
      const { key, concurrencyPerKey } = definition.options
      const limitsKeys = key !== undefined && concurrencyPerKey !== undefined
      const walks = limitsKeys && !isContested && !this.#unhindered.has(kind.name)
      const count = (counts.get(kind.name) as number) + (extra.get(kind.name) ?? 0)
      return { ...kind, definition, count, walks, prefetches: extra.has(kind.name) }
    })
    const competing = kinds.filter(({ name, prefetches }) => prefetches || (asked.get(name) as number) > 0)
    const needsScheduler = ({ name, definition, crashes, walks }: PlannedKind): boolean =>
      !hasQuotaClaim ||
      hasRate(definition) ||
      hasKeyFunctions(definition.options) ||
      crashes >= SUSPECT_CRASHES ||
      ((definition.isLimited || isContested) && !this.#unhindered.has(name) && !walks)
    // If kinds compete for slots, a single claim must compare their priorities. So if one of them needs the
    // scheduler, the scheduler claims all of them.
    const heads =
      isContested && competing.some(needsScheduler) ? [] : competing.filter((kind) => !needsScheduler(kind))
    return { heads, scheduled: kinds.filter((kind) => !heads.includes(kind)), isContested, maxCount }
  }

  /**
   * True if the next claim should include this kind. The first claim after a poll also includes a kind
   * without room: a cancelled item bypasses the limits of its kind, and the run of a schedule needs no slot.
   */
  #isWanted(kind: DueKind, nowMs: number): boolean {
    if (this.#roomFor(kind) > 0) return true
    const { shares, ticking } = this.#options
    return (
      !this.#isRepeated &&
      !this.#isResting(kind, nowMs) &&
      (shares.roomFor(kind.name) > 0 || ticking.has(kind.name))
    )
  }

  /**
   * Returns the due kinds, except those that have limits and are *resting*: skipped for a while because their
   * last claim found too few items. A resting kind without limits can still use free slots. For such a kind,
   * resting only stops the search for scheduled runs, which need no slot.
   */
  #claimable(nowMs: number): DueKind[] {
    return this.#due.filter((kind) => !(this.#definitionOf(kind).isLimited && this.#isResting(kind, nowMs)))
  }

  /**
   * Returns how many more items of a kind the runner may take: its free slots, but no more than the kind's
   * `concurrency` less the items that this runner already runs.
   */
  #roomFor(kind: DueKind): number {
    const { shares } = this.#options
    const { concurrency = Infinity } = this.#definitionOf(kind).options
    return Math.max(0, Math.min(shares.roomFor(kind.name), concurrency - shares.activeOf(kind.name)))
  }

  #isResting({ name }: DueKind, nowMs: number): boolean {
    return nowMs < (this.#restsUntilMs.get(name) ?? 0)
  }

  /**
   * Returns the time until a kind that has due items, but is being skipped (*resting*), may be claimed again.
   * Returns Infinity if there is no such kind.
   */
  #restMs(nowMs: number): number {
    const resting = this.#due.filter((kind) => this.#isResting(kind, nowMs))
    return Math.min(...resting.map(({ name }) => Math.ceil((this.#restsUntilMs.get(name) as number) - nowMs)))
  }

  get #pauseMs(): number {
    return Math.min(BACKLOG_POLL_MS, this.#options.pollIntervalMs)
  }

  #definitionOf({ name }: DueKind): ResolvedDefinition {
    return this.#options.known.get(name) as ResolvedDefinition
  }
}

function sumOf(kinds: readonly DueKind[]): number {
  return kinds.reduce((sum, { count }) => sum + count, 0)
}
