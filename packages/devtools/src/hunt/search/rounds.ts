/**
 * Decides in which order the conflicts are searched, so that no route uses up the time of the others. Does no I/O.
 *
 * A *conflict* is a possible race between statements of two calls. A *refusal* is a conflict between a call with a 4xx
 * status and the call that has caused it. A search needs two running *copies* of the application. If those cannot
 * repeat the calls, it needs another *start* of the tests, which is slow.
 *
 * Each conflict belongs to one route, its *owner*, which is charged for the time that its search takes. A route's
 * *share* is the time limit divided by the number of routes. The search goes in rounds:
 *
 * 1. The *suspects*, routes that write after an unlocked read, with up to three conflicts each.
 * 2. One conflict of each other route, and the checks for crashes.
 * 3. The remaining conflicts.
 * 4. The refusals that are probably not races, such as a failed check of a role.
 *
 * A route that has used its share waits until all others have finished round 4 or have used theirs. The shares then
 * double, and rounds 3 and 4 repeat. A route's first check for crashes never waits, and a route that is nearly finished
 * may exceed a small share.
 *
 * Within a round, the conflicts keep their given order. So the order does not depend on timing as long as all routes
 * stay within their shares. That matters because the order decides which pair of calls shows a race in the report.
 */
import type { Conflict } from '../plan/conflicts.ts'
import { grouped } from '../record/calls.ts'

const ROUND = { suspects: 1, first: 2, rest: 3, unlikely: 4 } as const
/** A search must have enough time to confirm an ordinary race before it pauses, however many routes there are. */
const SLICE_MIN_SECONDS = 5
/** A route with so few open conflicts is close to its verdict, and does not wait before it has used this part of the time limit. */
const NEARLY_FINISHED = { conflicts: 3, partOfLimit: 1 / 20 }
/** A route with more conflicts than this is probably slow to search, and so comes last in each round. */
const MANY_CONFLICTS = 100
/**
 * A suspect gets this many starts of the tests ahead of other routes. One is not enough, because the first start may
 * only show that the route needs the stub of its own test.
 */
const SUSPECT_STARTS = 2
/**
 * Once the running copies have been used for this fraction of the time limit, they are stopped in favor of a route that
 * needs another start and has not had one.
 */
const PATIENCE = 1 / 3

/** The time and the starts that one route has used. */
interface Account {
  readonly conflicts: number
  searchSeconds: number
  startSeconds: number
  starts: number
  hasCrashCheck: boolean
}

/** The conflicts of one route that the time limit has left open. */
export interface UnfinishedRoute {
  readonly route: string
  readonly conflicts: number
  readonly crashChecks: number
  /** The time that the route's searches and its starts of the tests have taken. */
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
  /** Maps each conflict of rounds 1 and 2 to its round. */
  readonly #early = new Map<Conflict, number>()
  /** The conflicts for which one pair of calls has been searched. */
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

  /** Returns the conflicts in the order in which running copies should search them. */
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

  /** Returns the conflicts in the order in which the tests should be started for them. */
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
   * True if the running copies should be stopped in favor of another route, although they could still search `next`.
   * Coming back to `next` may cost another start, so a small advantage is not enough.
   * @param waiting the open conflicts that these copies cannot search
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
   * Returns how long one search of this conflict may go on before it pauses to let other routes run. That is at least
   * the time that its owner has used so far, so pauses become rarer.
   */
  sliceSecondsOf(conflict: Conflict): number {
    const seconds = Math.max(SLICE_MIN_SECONDS, this.#shareSeconds, this.#chargedFor(conflict))
    // A check for crashes cannot resume after a pause, but has to begin again. So it gets twice the time.
    return isCrashCheck(conflict) ? 2 * seconds : seconds
  }

  /**
   * Charges the conflict's owner for a search.
   * @param hasWorked false if the calls could not be repeated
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

  /** Returns the owners of the open conflicts, the route with the most conflicts first. */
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
    // A refusal that is still open after a search was probably refused in either order, so it moves to the last round.
    if (conflict.isUnlikely || (isSearched && conflict.relation === 'refusal')) return ROUND.unlikely
    return (isSearched ? undefined : this.#early.get(conflict)) ?? ROUND.rest
  }

  /** Returns 0 while the owner is within its share, 1 within twice its share, 2 within four times, and so on. */
  #sharesUsed(conflict: Conflict, extraSeconds = 0): number {
    // A conflict in a middleware keeps all of its routes from a verdict, so it can draw on the shares of all.
    const { length } = conflict.routes
    const seconds = (this.#chargedFor(conflict) + extraSeconds) / (length > 2 ? length : 1)
    return seconds < this.#shareSeconds ? 0 : 1 + Math.floor(Math.log2(seconds / this.#shareSeconds))
  }

  /**
   * Returns the time that the owner's searches have taken. Returns 0 for the owner's first check for crashes, so that
   * this check never waits.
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
 * Returns the route that is charged for a conflict: the refused route of a refusal, and otherwise the interrupted one.
 */
function ownerOf({ relation, pair }: Conflict): string {
  return pair[relation === 'refusal' ? 1 : 0]
}

/**
 * Returns up to three conflicts in which the route most likely races: two of its calls exceed a limit, one request is
 * sent twice, or it overwrites the write of another route.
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
