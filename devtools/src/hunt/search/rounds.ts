/**
 * Decides in which order conflicts are searched, so that no route uses up the time of the others. Does no I/O.
 *
 * A *conflict* is a possible race between statements of two calls. A search needs two running instances (*copies*) of
 * the application. If they cannot replay the calls, the tests have to be restarted, which is slow.
 *
 * Each conflict belongs to one route, its *owner*, and its search counts against that route's time budget. The budget,
 * called the route's *share*, is the timeout divided by the number of routes. The search goes in rounds:
 *
 * 1. Up to three conflicts of each *suspect*, a route that writes after an unlocked read.
 * 2. One conflict of every other route, and the crash checks.
 * 3. The remaining conflicts.
 * 4. Calls whose 4xx status probably has nothing to do with a race, such as failed permission checks.
 *
 * A route that has used its share waits until all others have finished round 4 or have used theirs. The shares then
 * double, and rounds 3 and 4 repeat. A route's first crash check never waits, and a route that is nearly finished may
 * exceed a small share.
 *
 * Within a round, the conflicts keep their given order, so timing has no effect as long as all routes stay within their
 * shares. That matters because the order decides which pair of calls the report shows for a race.
 */
import type { Conflict } from '../plan/conflicts.ts'
import { grouped } from '../record/calls.ts'

const ROUND = { suspects: 1, first: 2, rest: 3, unlikely: 4 } as const
/**
 * The minimum time before a search is paused. It is long enough to confirm a typical race, however many routes there
 * are.
 */
const SLICE_MIN_SECONDS = 5
/**
 * Lets a route exceed its time budget if it is nearly finished. It must have at most `conflicts` conflicts left, and
 * have used less than the fraction `partOfLimit` of the hunt's timeout.
 */
const NEARLY_FINISHED = { conflicts: 3, partOfLimit: 1 / 20 }
/** A route with more conflicts than this is probably slow to search, and so comes last in each round. */
const MANY_CONFLICTS = 100
/**
 * A route that writes after an unlocked read is likely to race, so it gets priority for this many restarts of the
 * tests. It may need two: one that pauses in its test file, and one that pauses inside its test, where the mocks are
 * active.
 */
const SUSPECT_STARTS = 2
/**
 * Some routes can only be searched after a restart of the tests. So that they do not starve, they can force their first
 * restart once the application has been running for this fraction of the timeout.
 */
const PATIENCE = 1 / 3

/** How much time and how many test restarts one route has used. */
interface Account {
  readonly conflicts: number
  searchSeconds: number
  startSeconds: number
  starts: number
  hasCrashCheck: boolean
}

/** The work that was left for one route when the timeout expired. */
export interface UnfinishedRoute {
  readonly route: string
  readonly conflicts: number
  readonly crashChecks: number
  /** The time spent on searching this route, and on restarting the tests for it. */
  readonly seconds: number
}

/** The copies of the application that are running, and the time that is left. */
export interface RunningCopies {
  /** How long they took to start. */
  readonly startSeconds: number
  /** How long the search has been using them. */
  readonly usedSeconds: number
  readonly secondsLeft: number
}

export class Rounds {
  readonly #limitSeconds: number
  readonly #shareSeconds: number
  readonly #accounts = new Map<string, Account>()
  /** The conflicts that are searched ahead of the rest, each with its round (1 or 2, see the top of this file). */
  readonly #early = new Map<Conflict, number>()
  /** The conflicts for which at least one pair of calls has been searched. */
  readonly #searched = new Set<Conflict>()

  /**
   * @param conflicts the most suspicious first
   * @param suspects the routes that write after an unlocked read
   */
  constructor(conflicts: readonly Conflict[], suspects: readonly string[], limitSeconds: number) {
    const byOwner = grouped(conflicts, ownerOf)
    this.#limitSeconds = limitSeconds
    this.#shareSeconds = limitSeconds / Math.max(1, byOwner.size)
    for (const [route, own] of byOwner) {
      const unused = { searchSeconds: 0, startSeconds: 0, starts: 0, hasCrashCheck: false }
      this.#accounts.set(route, { conflicts: own.length, ...unused })
      const first = own.find((one) => !isCrashCheck(one) && !one.isUnlikely)
      for (const one of [first, ...own.filter(isCrashCheck)]) if (one) this.#early.set(one, ROUND.first)
    }
    for (const route of new Set(suspects))
      for (const one of suspectedAmong(conflicts, route)) this.#early.set(one, ROUND.suspects)
  }

  /** Sorts the conflicts into the order in which to search them while the application is running. */
  inSearchOrder(open: readonly Conflict[]): Conflict[] {
    const openOf = grouped(open, ownerOf)
    return sortedBy(open, (one) => {
      const { conflicts, searchSeconds } = this.#accountOf(one)
      const mayFinish =
        Number(openOf.get(ownerOf(one))?.length) <= NEARLY_FINISHED.conflicts &&
        searchSeconds < NEARLY_FINISHED.partOfLimit * this.#limitSeconds
      const isSlow = conflicts > MANY_CONFLICTS || searchSeconds >= this.#shareSeconds
      return [mayFinish ? 0 : this.#sharesUsed(one), this.#roundOf(one), Number(isSlow)]
    })
  }

  /** Sorts the conflicts by their priority for the next restart of the tests. */
  inStartOrder(open: readonly Conflict[]): Conflict[] {
    return sortedBy(this.inSearchOrder(open), (one) => {
      const { starts, startSeconds } = this.#accountOf(one)
      const round = this.#roundOf(one)
      if (round === ROUND.suspects && starts < SUSPECT_STARTS && this.#sharesUsed(one) === 0)
        return [0, starts]
      return [1, this.#sharesUsed(one, startSeconds), Number(round === ROUND.unlikely), starts]
    })
  }

  /**
   * True if the search should postpone `next`, and restart the tests for another route. Coming back may cost a second
   * restart. So the other route must have had less than half as much time, or have waited too long (see `PATIENCE`).
   *
   * @param waiting the open conflicts that cannot be searched without a restart
   */
  shouldGiveWay(next: Conflict, waiting: readonly Conflict[], copies: RunningCopies): boolean {
    const { startSeconds, usedSeconds, secondsLeft } = copies
    if (secondsLeft < 2 * startSeconds) return false
    const isOverShare = this.#sharesUsed(next) > 0
    const isOverdue = usedSeconds > PATIENCE * this.#limitSeconds && this.#roundOf(next) > ROUND.first
    return waiting.some((other) => {
      const account = this.#accountOf(other)
      if (isOverdue && account.starts === 0 && this.#roundOf(other) <= ROUND.first) return true
      return isOverShare && secondsOf(this.#accountOf(next)) > 2 * secondsOf(account) + startSeconds
    })
  }

  /**
   * Returns how long a search of this conflict may run before other routes get a turn. The turn grows with the time
   * that the route has already used, so that a slow route is not suspended over and over.
   */
  sliceSecondsOf(conflict: Conflict): number {
    const seconds = Math.max(SLICE_MIN_SECONDS, this.#shareSeconds, this.#chargedFor(conflict))
    // A crash check cannot resume after a pause, but has to begin again. So it gets twice the time.
    return isCrashCheck(conflict) ? 2 * seconds : seconds
  }

  /**
   * Counts the time of a search against the budget of the conflict's route.
   *
   * @param hasWorked false if the calls could not be replayed
   */
  chargeSearch(conflict: Conflict, seconds: number, hasWorked: boolean): void {
    const account = this.#accountOf(conflict)
    account.searchSeconds += seconds
    if (!hasWorked) return
    account.hasCrashCheck ||= isCrashCheck(conflict)
    this.#searched.add(conflict)
  }

  chargeStart(conflict: Conflict, seconds: number): void {
    const account = this.#accountOf(conflict)
    account.starts += 1
    account.startSeconds += seconds
  }

  /** Returns the routes that have open conflicts, starting with the one that has the most. */
  unfinished(open: readonly Conflict[]): UnfinishedRoute[] {
    const routes = [...grouped(open, ownerOf)].map(([route, own]) => {
      const crashChecks = own.filter(isCrashCheck).length
      const seconds = Math.round(secondsOf(this.#accounts.get(route) as Account))
      return { route, conflicts: own.length - crashChecks, crashChecks, seconds }
    })
    return sortedBy(routes, ({ conflicts }) => [-conflicts])
  }

  /** Estimates the time for the open conflicts, from the pace that each route has had so far. */
  secondsFor(open: readonly Conflict[]): number {
    return [...grouped(open, ownerOf)].reduce((sum, [route, { length }]) => {
      const account = this.#accounts.get(route) as Account
      return sum + (secondsOf(account) * length) / Math.max(1, account.conflicts - length)
    }, 0)
  }

  #roundOf(conflict: Conflict): number {
    const isSearched = this.#searched.has(conflict)
    // A `refusal` tests whether a call that got a 4xx status can succeed in a race. If one search has not settled that,
    // the call is probably rejected whatever the other call does. A race is then unlikely, so search it last.
    if (conflict.isUnlikely || (isSearched && conflict.relation === 'refusal')) return ROUND.unlikely
    return (isSearched ? undefined : this.#early.get(conflict)) ?? ROUND.rest
  }

  /**
   * Rates how far the conflict's route has exceeded its time budget. With a budget of 10 s, returns 0 below 10 s, 1
   * below 20 s, 2 below 40 s, and so on.
   */
  #sharesUsed(conflict: Conflict, extraSeconds = 0): number {
    // A conflict in a middleware delays the verdict for all routes that use it, so it may use their combined time
    // budgets.
    const { length } = conflict.routes
    const seconds = (this.#chargedFor(conflict) + extraSeconds) / (length > 2 ? length : 1)
    return seconds < this.#shareSeconds ? 0 : 1 + Math.floor(Math.log2(seconds / this.#shareSeconds))
  }

  /**
   * Returns the search time that the conflict's route has used. Returns 0 for the route's first crash check, so that
   * this check is never postponed.
   */
  #chargedFor(conflict: Conflict): number {
    const { searchSeconds, hasCrashCheck } = this.#accountOf(conflict)
    return isCrashCheck(conflict) && !hasCrashCheck ? 0 : searchSeconds
  }

  #accountOf(conflict: Conflict): Account {
    return this.#accounts.get(ownerOf(conflict)) as Account
  }
}

/**
 * Returns the route whose time budget pays for searching this conflict. That is normally the first route of the pair.
 * If the calls were paired because the second got a 4xx status (a `refusal`), the second route pays.
 */
function ownerOf({ relation, pair }: Conflict): string {
  return pair[relation === 'refusal' ? 1 : 0]
}

/**
 * Returns the route's most likely races, at most one of each kind:
 * - Two of its calls together exceed a limit.
 * - The same request is sent twice.
 * - It overwrites a change by another route.
 */
function suspectedAmong(conflicts: readonly Conflict[], route: string): Conflict[] {
  return [
    conflicts.find(({ relation, pair }) => relation === 'refusal' && pair.every((one) => one === route)),
    conflicts.find(({ relation, routes }) => relation === 'twice' && routes.includes(route)),
    conflicts.find(({ isOverwrite, pair }) => isOverwrite && pair[0] === route),
  ].filter((one) => one !== undefined)
}

function isCrashCheck({ relation }: Conflict): boolean {
  return relation === 'crash'
}

function secondsOf({ searchSeconds, startSeconds }: Account): number {
  return searchSeconds + startSeconds
}

/** Sorts by the first number of each key, then by the second, and so on. Equal keys keep their order. */
function sortedBy<T>(items: readonly T[], keyOf: (item: T) => readonly number[]): T[] {
  return items
    .map((item) => ({ item, key: keyOf(item) }))
    .sort((a, b) => a.key.map((one, at) => one - (b.key[at] ?? 0)).find((one) => one !== 0) ?? 0)
    .map(({ item }) => item)
}
