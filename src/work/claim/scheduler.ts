/**
 * Decides which due items run next. Uses no clock and no I/O. See docs/design/work-scheduling.md.
 *
 * An item occupies a slot of its concurrency limits only while a runner has it in memory. It counts towards a rate
 * limit when it begins, and a job does so with each attempt. Cancelled items bypass all limits, so that they can end
 * without delay.
 *
 * Within one priority, the kinds of work take turns (slot-shares.ts). The run of a schedule comes first, and
 * needs no free slot of the runner.
 */
import type { ResolvedWorkOptions } from '../definition/definition.ts'
import { limitOfKey, type StoredKeyLimits } from '../rows/key-limits.ts'
import { TICK_PRIORITY } from '../rows/rows.ts'
import type { SlotShares } from './slot-shares.ts'

/** A due item, with the limits that the latest start of its key has stored. */
export interface Candidate extends StoredKeyLimits {
  readonly id: string
  readonly incarnation: number
  readonly name: string
  readonly key: string
  readonly urgency: number
  readonly dueAtMs: number
  readonly place: number
  readonly hasBegun: boolean
  readonly isCancelled: boolean
  readonly crashes: number
  /** True if claiming this item counts towards the rates of its kind. */
  readonly isRated: boolean
  /** The number of claims of the item's key in the current window of `ratePerKey`. */
  readonly usedByKey: number
  /**
   * True if the item must not begin yet, because a retry with the same key is due. See `isBehindRetry` in
   * candidates.ts.
   */
  readonly isBehindRetry: boolean
}

/** The limits of one definition, and the number of its items that all runners have in memory, by key. */
export interface Usage extends Pick<ResolvedWorkOptions, 'concurrency' | 'concurrencyPerKey' | 'ratePerKey'> {
  readonly held: ReadonlyMap<string, number>
  /** For the keys in `held`, the concurrency that their latest start has stored. */
  readonly storedConcurrency: ReadonlyMap<string, number | null>
  /** How many more claims the current window of `rate` allows. */
  readonly leftInWindow: number
}

export interface Capacity {
  readonly shares: SlotShares
  /** The crash counts of the active items that are suspected of causing crashes. */
  readonly suspects: readonly number[]
  /** The maximum number of items to pick. See fair-share.ts. */
  readonly maxCount: number
}

export interface Schedule {
  readonly picked: readonly Candidate[]
  /** The definitions that have a free slot, but also a candidate whose key is at its limit. */
  readonly blockedByKey: ReadonlySet<string>
}

/**
 * After its runner has crashed this many times in a row, an item is a *suspect*: it may be causing the
 * crashes.
 */
export const SUSPECT_CRASHES = 2
/**
 * How many suspects may run together, by their number of crashes. The groups shrink with each crash. From
 * four crashes on, a suspect runs without any other, so that only the real cause keeps crashing.
 */
const SUSPECTS_TOGETHER = [Infinity, Infinity, 50, 7]

/**
 * `suspects` has the crash counts of the suspects that are running. Returns a threshold: items with at least
 * this many crashes must not be claimed now, because too many suspects would run together.
 */
export function crashThreshold(suspects: readonly number[]): number {
  if (suspects.length === 0) return 2 ** 31 - 1
  const fits = (crashes: number): boolean => suspects.length < (SUSPECTS_TOGETHER[crashes] ?? 1)
  if (!suspects.every(fits)) return SUSPECT_CRASHES
  return [SUSPECT_CRASHES, SUSPECT_CRASHES + 1].find((crashes) => !fits(crashes)) ?? SUSPECTS_TOGETHER.length
}

export function freeSlots({ concurrency = Infinity, held }: Usage): number {
  return [...held.values()].reduce((free, count) => free - count, concurrency)
}

/**
 * `room` is the number of candidates that were read of each kind. Slots that have become free since then stay free,
 * because an item that was not read may be more urgent than the remaining candidates.
 */
export function schedule(
  candidates: readonly Candidate[],
  usages: ReadonlyMap<string, Usage>,
  capacity: Capacity,
  room: number,
): Schedule {
  const slots = new Map([...usages].map(([name, usage]) => [name, new Slots(usage)]))
  const suspects = [...capacity.suspects]
  const picked: Candidate[] = []
  const shares = capacity.shares.copy()
  const sorted = candidates.toSorted(
    (a, b) => precedenceOf(b) - precedenceOf(a) || a.dueAtMs - b.dueAtMs || a.place - b.place,
  )
  for (const item of inTurns(sorted, shares)) {
    if (picked.length >= capacity.maxCount) break
    const hasSlot = picked.length < room && shares.roomFor(item.name) > 0
    if (!hasSlot && rankOf(item) !== TICK_PRIORITY) continue
    if (item.crashes >= crashThreshold(suspects)) continue
    if (!item.isCancelled && slots.get(item.name)?.take(item) === false) continue
    picked.push(item)
    shares.change(item.name, 1)
    if (item.crashes >= SUSPECT_CRASHES) suspects.push(item.crashes)
  }
  const blocked = [...slots].filter(([, { isBlockedByKey }]) => isBlockedByKey)
  return { picked, blockedByKey: new Set(blocked.map(([name]) => name)) }
}

/**
 * Divides the free slots among kinds. The kinds take turns, as they do in `schedule` for items of one
 * priority. `wanted` maps each kind to the maximum number of slots that it can use.
 */
export function divideSlots(
  wanted: ReadonlyMap<string, number>,
  capacity: Pick<Capacity, 'shares' | 'maxCount'>,
): Map<string, number> {
  const shares = capacity.shares.copy()
  const counts = new Map([...wanted.keys()].map((name) => [name, 0]))
  for (let total = 0; total < capacity.maxCount; total++) {
    let next: string | undefined
    for (const [name, count] of counts) {
      if (count >= (wanted.get(name) as number) || shares.roomFor(name) === 0) continue
      if (next === undefined || shares.compare(name, next) < 0) next = name
    }
    if (next === undefined) break
    counts.set(next, (counts.get(next) as number) + 1)
    shares.change(next, 1)
  }
  return counts
}

/**
 * Returns the sort key of an item. The item with the highest key is claimed first. Within a priority, an item
 * that has begun goes before new items. Rate-limited retries are the exception, because a few failing jobs
 * could otherwise use up the rate limit in every window.
 */
function precedenceOf(item: Candidate): number {
  return item.isRated ? 2 * rankOf(item) : item.urgency
}

/** Returns the item's priority, or a higher number if it is cancelled. See the column `urgency`. */
function rankOf({ urgency }: Candidate): number {
  return Math.floor(urgency / 2)
}

/**
 * Yields the items by priority. Within a priority, the kinds take turns, and each kind keeps its order.
 * `shares` decides whose turn it is, so the caller must update it with each pick.
 */
function* inTurns(sorted: readonly Candidate[], shares: SlotShares): Generator<Candidate> {
  const names = [...new Set(sorted.map(({ name }) => name))]
  const stacks = new Map(names.map((name) => [name, sorted.filter((item) => item.name === name).reverse()]))
  for (;;) {
    const heads = [...stacks.values()].flatMap((stack) => stack.at(-1) ?? [])
    const [next] = heads.sort((a, b) => rankOf(b) - rankOf(a) || shares.compare(a.name, b.name))
    if (next === undefined) return
    stacks.get(next.name)?.pop()
    yield next
  }
}

class Slots {
  isBlockedByKey = false
  readonly #usage: Usage
  readonly #held: Map<string, number>
  readonly #usedByKey = new Map<string, number>()
  #free: number
  #leftInWindow: number

  constructor(usage: Usage) {
    this.#usage = usage
    this.#held = new Map(usage.held)
    this.#free = freeSlots(usage)
    this.#leftInWindow = usage.leftInWindow
  }

  take({ key, isRated, usedByKey, isBehindRetry, keyConcurrency, keyRate }: Candidate): boolean {
    if (this.#free <= 0 || (isRated && this.#leftInWindow <= 0)) return false
    const { concurrencyPerKey, ratePerKey } = this.#usage
    const held = this.#held.get(key) ?? 0
    const used = this.#usedByKey.get(key) ?? usedByKey
    const isAtRate = isRated && used >= limitOfKey(ratePerKey?.limit, keyRate)
    if (held >= limitOfKey(concurrencyPerKey, keyConcurrency) || isAtRate || isBehindRetry) {
      this.isBlockedByKey = true
      return false
    }
    this.#free -= 1
    this.#held.set(key, held + 1)
    if (!isRated) return true
    this.#leftInWindow -= 1
    this.#usedByKey.set(key, used + 1)
    return true
  }
}
