/** Probabilistic concurrency testing (PCT): random schedules with a known chance of finding simple races. */
import type { PriorityBound } from '../report/report.ts'
import type { Choose } from '../scheduler/run-record.ts'

const DEPTHS = [2, 3]

/**
 * Each schedule assigns random priorities to the tasks and always runs the ready task with the highest
 * priority. At `depth - 1` random points, that task's priority is lowered. The schedules alternate between
 * the values in `DEPTHS`. With n tasks and k steps, a schedule of depth d finds a race of the same depth with
 * a probability of at least 1 / (n * k^(d - 1)).
 *
 * @see Burckhardt, Kothari, Musuvathi, Nagarakatte 2010, A Randomized Scheduler with Probabilistic Guarantees
 * of Finding Bugs
 */
export class PrioritySearch {
  readonly steps: number
  readonly #tasks: number
  readonly #schedules = new Map(DEPTHS.map((depth) => [depth, 0]))
  #turns = 0

  /** `steps` is the expected number of choices in a schedule. */
  constructor({ tasks, steps }: { tasks: number; steps: number }) {
    this.steps = Math.max(1, steps)
    this.#tasks = tasks
  }

  /** Returns the depth of the next schedule. */
  next(): number {
    return DEPTHS[this.#turns++ % DEPTHS.length] as number
  }

  /** Records that a schedule of this depth has run. */
  ran(depth: number): void {
    this.#schedules.set(depth, (this.#schedules.get(depth) ?? 0) + 1)
  }

  /** For each depth that was tried, returns an upper bound on the probability that a race of that depth was missed. */
  bounds(): readonly PriorityBound[] {
    return [...this.#schedules]
      .filter(([, schedules]) => schedules > 0)
      .map(([depth, schedules]) => ({
        depth,
        schedules,
        missedAtMost: (1 - 1 / (this.#tasks * this.steps ** (depth - 1))) ** schedules,
      }))
  }
}

/** Returns the choice function for one schedule with random priorities. */
export function byPriority({
  tasks,
  steps,
  depth,
  random,
}: {
  readonly tasks: number
  readonly steps: number
  readonly depth: number
  readonly random: () => number
}): Choose {
  // The initial priorities are `depth` or higher. That leaves the lower numbers free for the `depth - 1` points at
  // which the running task is demoted below all others.
  const priorities = shuffled(
    Array.from({ length: tasks }, (_, index) => depth + index),
    random,
  )
  const changes = Array.from({ length: depth - 1 }, () => Math.floor(random() * steps))
  return (ready, _last, at) => {
    const highest = (): number =>
      ready.reduce((best, task) =>
        (priorities[task] as number) > (priorities[best] as number) ? task : best,
      )
    changes.forEach((change, index) => {
      if (change === at) priorities[highest()] = depth - 1 - index
    })
    return highest()
  }
}

function shuffled<T>(items: T[], random: () => number): T[] {
  for (let at = items.length - 1; at > 0; at -= 1) {
    const other = Math.floor(random() * (at + 1))
    ;[items[at], items[other]] = [items[other] as T, items[at] as T]
  }
  return items
}
