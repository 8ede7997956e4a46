import { deferred } from '../../core/time/deferred.ts'
import type { Store } from '../../store/store.ts'
import type { ClaimedItem } from '../claim/claim.ts'
import { handOverOf, parseSuccessors } from '../claim/successors.ts'
import { adoptUnordered, markFreeTurns } from '../claim/turns.ts'
import type { ResolvedDefinition } from '../definition/definition.ts'
import type { Author, PlannedHandOver } from '../journal/journal.ts'
import type { Holder } from '../rows/holders.ts'
import type { WorkRow } from '../rows/rows.ts'

interface RunnerParts {
  readonly store: Store
  readonly known: ReadonlyMap<string, ResolvedDefinition>
  /** True if the runner may begin a job of this kind, and knows of no other job that waits for the slot. */
  mayContinue(name: string): boolean
  start(holder: Holder, claimed: ClaimedItem): void
  sweepSoon(): void
}

/** What one runner does for its ordered jobs, apart from giving turns. See rows/ordered.ts. */
export class OrderedJobs {
  readonly #parts: RunnerParts
  /** The kinds with ordered jobs, each with the key after which the next sweep continues. */
  readonly #kinds = new Map<string, string>()
  /** The ids of completing jobs that keep their slots, each with whether its successor has begun. */
  readonly #keepingSlots = new Map<string, boolean>()
  readonly #inFlight = new Set<Promise<void>>()

  constructor(parts: RunnerParts) {
    this.#parts = parts
    for (const { name, options } of parts.known.values()) if (options.ordered) this.found(name)
  }

  /** Records that a kind has ordered jobs, which can also be left from before a deploy removed the option. */
  found(name: string): void {
    this.#kinds.getOrInsert(name, '')
  }

  async adopt(): Promise<void> {
    const { store, known } = this.#parts
    for (const { name, options } of known.values()) if (options.ordered) await adoptUnordered(store, name)
  }

  async sweep(): Promise<void> {
    for (const [name, afterKey] of this.#kinds)
      this.#kinds.set(name, await markFreeTurns(this.#parts.store, name, afterKey))
  }

  /**
   * Call it when a job completes. Returns true if it must keep its slot for its successor. The successor in a kind
   * with limits needs a claim, which counts it.
   */
  keepsSlot({ id, name }: WorkRow): boolean {
    const { store, known, mayContinue } = this.#parts
    const keeps =
      this.#kinds.has(name) && store.dialect.writableCte && !known.get(name)?.isLimited && mayContinue(name)
    if (keeps) this.#keepingSlots.set(id, false)
    return keeps
  }

  /** Call it when an item has left memory. Returns true if a poll must look for the next job of its key. */
  left({ id, name }: WorkRow): boolean {
    const hasSuccessor = this.#keepingSlots.get(id) === true
    this.#keepingSlots.delete(id)
    return this.#kinds.has(name) && !hasSuccessor
  }

  /** Plans the hand-over of a batch that only completes items. Returns undefined if none of them is ordered. */
  plan(batch: readonly Author[]): PlannedHandOver | undefined {
    const { store, mayContinue, start, sweepSoon } = this.#parts
    const jobs = batch.filter(({ name }) => this.#kinds.has(name))
    const holder = jobs.at(-1)?.guard
    if (holder === undefined) return undefined
    const withSlots = jobs
      .filter(({ id, name }) => this.#keepingSlots.has(id) && mayContinue(name))
      .map(({ id }) => id)
    const answered = deferred<void>()
    if (withSlots.length > 0) this.#inFlight.add(answered.promise)
    return {
      ...handOverOf(store, { holder, ids: jobs.map(({ id }) => id), withSlots }),
      ended: (result) => {
        this.#inFlight.delete(answered.promise)
        answered.resolve()
        if (result === undefined) return sweepSoon() // the claims may have committed
        for (const [afterId, successor] of parseSuccessors(result)) {
          if (this.#keepingSlots.has(afterId)) this.#keepingSlots.set(afterId, true)
          start(holder, successor)
        }
      },
    }
  }

  /** Resolves when the successors that the statements in flight may have claimed are in memory. */
  async answered(): Promise<void> {
    if (this.#inFlight.size > 0) await Promise.all(this.#inFlight)
  }
}
