/**
 * Enumerates schedules by their number of preemptions: first none, then one, then two, and so on. A
 * preemption is a switch away from a task that could have continued. Most races need only one or two.
 *
 * The steps of a task are not known in advance, so the search discovers schedules by running them. A run
 * follows a *prefix* of choices and then continues without preemption. Each alternative choice after the
 * prefix becomes a new, longer prefix. When no prefix is left, every schedule has run.
 *
 * A prefix is *equivalent* if it differs from another schedule only in the order of independent steps. The
 * search detects this with sleep sets (see Godefroid). Equivalent prefixes with more than two preemptions run
 * last. With `skipEquivalent`, no equivalent prefix runs.
 *
 * @see Musuvathi, Qadeer 2007, Iterative Context Bounding for Systematic Testing of Multithreaded Programs
 * @see Godefroid 1996, Partial-Order Methods for the Verification of Concurrent Systems, chapter 5
 */

import { HoldfastError } from 'holdfast/internal'
import type { Choose, Run } from '../scheduler/run-record.ts'
import { type Footprint, independent } from './footprint.ts'
import { preemptions } from './schedule-encoding.ts'

/** The first choices of a schedule. The rest of the schedule runs without preemption. */
export interface Prefix {
  readonly choices: readonly number[]
  readonly preemptions: number
  /** The point in an earlier schedule at which this prefix makes a different choice. */
  readonly from?: BranchPoint
  /** True if the prefix only reorders independent steps of other schedules. */
  readonly equivalent: boolean
}

/** A point in a schedule at which several tasks are ready. */
interface BranchPoint {
  /**
   * The sleep set: the tasks that need not be tried at this point. The search has already tried each one's next step
   * earlier in the schedule, and nothing since then conflicts with that step. Running it here would give the same
   * outcome.
   */
  readonly asleep: ReadonlyMap<number, Footprint>
  /** Tasks whose next step was already explored from this point. */
  readonly done: Map<number, Footprint>
}

/** The next schedule to run: a prefix of the systematic search, a random walk, or random priorities. */
export type NextSchedule =
  | { readonly kind: 'prefix'; readonly prefix: Prefix }
  | { readonly kind: 'walk'; readonly number: number }
  | { readonly kind: 'priorities'; readonly number: number }

/** Every third schedule is random, so that races with many preemptions can be found early. */
const RANDOM_EVERY = 3

/**
 * Schedules with up to this many preemptions run in their normal turn. A schedule with more is postponed if it only
 * reorders independent steps of another schedule.
 */
const PLAIN_PREEMPTIONS = 2

/** Decides which schedule runs next. Does no I/O. */
export class PreemptionSearch {
  readonly #levels = new Levels()
  readonly #equivalent = new Levels()
  readonly #skips: boolean
  #turns = 0
  /** False once a run could not be analyzed. From then on, no schedule counts as equivalent to another. */
  #usesSleepSets = true

  constructor({ skipEquivalent = false }: { skipEquivalent?: boolean } = {}) {
    this.#skips = skipEquivalent
    this.#levels.add({ choices: [], preemptions: 0, equivalent: false })
  }

  /** Returns the next schedule, or undefined if the search is complete. */
  next(): NextSchedule | undefined {
    const from = this.#nextQueue()
    if (from.fewest() === undefined) return undefined
    const number = this.#turns
    this.#turns += 1
    if (number % RANDOM_EVERY === RANDOM_EVERY - 1)
      return { kind: number % (2 * RANDOM_EVERY) < RANDOM_EVERY ? 'walk' : 'priorities', number }
    return { kind: 'prefix', prefix: from.take() as Prefix }
  }

  #nextQueue(): Levels {
    if (this.#skips) return this.#levels
    const first = this.#levels.fewest()
    const other = this.#equivalent.fewest()
    if (other === undefined || first === undefined)
      return other === undefined ? this.#levels : this.#equivalent
    return other.preemptions <= PLAIN_PREEMPTIONS && other.preemptions < first.preemptions
      ? this.#equivalent
      : this.#levels
  }

  #fewest(): Levels {
    const first = this.#levels.fewest()
    const other = this.#equivalent.fewest()
    return other !== undefined && other.preemptions < (first?.preemptions ?? Number.POSITIVE_INFINITY)
      ? this.#equivalent
      : this.#levels
  }

  /** Returns the queued prefix with the fewest preemptions, including equivalent prefixes. */
  fewest(): Prefix | undefined {
    return this.#fewest().fewest()
  }

  /** Takes a prefix with fewer than `limit` preemptions. Returns undefined if there is none. */
  takeBelow(limit: number): Prefix | undefined {
    const from = this.#fewest()
    return (from.fewest()?.preemptions ?? limit) < limit ? from.take() : undefined
  }

  /** Every schedule with at most this many preemptions was run. */
  get bound(): number {
    return Math.max(
      0,
      (this.fewest()?.preemptions ?? Math.max(this.#levels.depth, this.#equivalent.depth)) - 1,
    )
  }

  get extent(): 'every schedule' | 'up to equivalence' | 'bounded' {
    if (this.#levels.fewest() !== undefined) return 'bounded'
    return this.#equivalent.fewest() === undefined ? 'every schedule' : 'up to equivalence'
  }

  /**
   * Queues a new prefix for each choice that the finished run could have made differently.
   *
   * `footprints` lists the tables that each step touched. If it is missing, we cannot tell which steps are
   * independent, so the search stops detecting equivalent schedules from then on.
   */
  learn(
    prefix: Prefix,
    { choices, ready }: Pick<Run, 'choices' | 'ready'>,
    footprints?: readonly Footprint[],
  ): void {
    if (footprints === undefined) this.#disableSleepSets()
    const made = (at: number): Footprint =>
      (this.#usesSleepSets ? footprints?.[at] : undefined) ?? 'everything'
    const begin = prefix.choices.length
    let equivalent = this.#usesSleepSets && prefix.equivalent
    let asleep = begin === 0 ? new Map<number, Footprint>() : sleepSetAfter(prefix, made(begin - 1))
    for (let at = begin; at < choices.length; at += 1) {
      const choice = choices[at] as number
      const footprint = made(at)
      const node: BranchPoint = { asleep, done: new Map([[choice, footprint]]) }
      for (const other of ready[at] ?? []) {
        if (other === choice) continue
        const longer = [...choices.slice(0, at), other]
        const [levels, as] =
          equivalent || asleep.has(other) ? [this.#equivalent, true] : [this.#levels, false]
        levels.add({ choices: longer, preemptions: preemptions(longer, ready), from: node, equivalent: as })
      }
      equivalent ||= asleep.has(choice)
      asleep = stillAsleep(asleep, choice, footprint)
    }
  }

  /** Disables sleep sets and moves the postponed prefixes to the main queue. */
  #disableSleepSets(): void {
    this.#usesSleepSets = false
    for (let prefix = this.#equivalent.take(); prefix !== undefined; prefix = this.#equivalent.take())
      this.#levels.add({ ...prefix, equivalent: false })
  }
}

/** A queue of prefixes, with one level for each number of preemptions. */
class Levels {
  readonly #levels: Prefix[][] = []

  get depth(): number {
    return this.#levels.length
  }

  add(prefix: Prefix): void {
    while (this.#levels.length <= prefix.preemptions) this.#levels.push([])
    this.#levels[prefix.preemptions]?.push(prefix)
  }

  fewest(): Prefix | undefined {
    return this.#levels.find((prefixes) => prefixes.length > 0)?.[0]
  }

  take(): Prefix | undefined {
    return this.#levels.find((prefixes) => prefixes.length > 0)?.shift()
  }
}

/** Records the prefix's last choice as explored. Returns the tasks that need not be tried after it. */
function sleepSetAfter({ choices, from }: Prefix, footprint: Footprint): Map<number, Footprint> {
  const choice = choices.at(-1) as number
  if (from === undefined) return new Map()
  const asleep = stillAsleep(new Map([...from.asleep, ...from.done]), choice, footprint)
  from.done.set(choice, footprint)
  return asleep
}

function stillAsleep(
  asleep: ReadonlyMap<number, Footprint>,
  choice: number,
  footprint: Footprint,
): Map<number, Footprint> {
  return new Map([...asleep].filter(([task, other]) => task !== choice && independent(other, footprint)))
}

/** Chooses the previous task if it is still ready, otherwise the first ready task. */
export function withoutPreemption(ready: readonly number[], last: number | undefined): number {
  return last !== undefined && ready.includes(last) ? last : (ready[0] as number)
}

/**
 * Makes the given choices, then continues without preemption.
 * @throws RACE_SCHEDULE_DIVERGED if a chosen task is not ready
 */
export function follow(choices: readonly number[], whyNotReady: (task: number) => string): Choose {
  return (ready, last, at) => {
    const choice = choices[at]
    if (choice === undefined) return withoutPreemption(ready, last)
    if (!ready.includes(choice))
      throw new HoldfastError('RACE_SCHEDULE_DIVERGED', { step: at + 1, reason: whyNotReady(choice) })
    return choice
  }
}

/**
 * Runs the tasks one after another. The next task waits even while the current task is idle. Tasks that are
 * not in `order` come last.
 */
export function serially(order: readonly number[]): Choose {
  return (ready, _last, _at, unended) => {
    const due = order.find((index) => unended.includes(index))
    if (due === undefined) return ready[0]
    return ready.includes(due) ? due : undefined
  }
}

export function randomWalk(random: () => number): Choose {
  return (ready) => ready[Math.floor(random() * ready.length)] as number
}

/** Counts the ways to interleave the steps of a run while keeping the order within each task. */
export function interleavings(choices: readonly number[]): number {
  const counts = new Map<number, number>()
  for (const choice of choices) counts.set(choice, (counts.get(choice) ?? 0) + 1)
  let total = 0
  let ways = 1
  for (const count of counts.values()) {
    for (let n = 1; n <= count; n += 1) ways = (ways * (total + n)) / n
    total += count
  }
  return Math.round(ways)
}
