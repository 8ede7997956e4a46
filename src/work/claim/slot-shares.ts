import type { ResolvedDefinition, ResolvedWorkOptions } from '../definition/definition.ts'
import type { KeyLimit } from '../rows/key-limits.ts'

/**
 * Shares the slots of one runner among the kinds of work.
 *
 * A free slot goes to the kind with the fewest active items. Among equals, it goes to the kind that has
 * waited longest since its last slot. That does not help while long jobs fill every slot. So one slot stays
 * free for each kind without an active item, up to a tenth of all slots.
 */
export class SlotShares {
  /** The number of slots that are reserved for a claim in flight. */
  claimed = 0
  readonly #slots: number
  readonly #limits: ReadonlyMap<string, number>
  readonly #kinds = new Map<string, { readonly active: number; readonly turn: number }>()
  #active = 0
  #idleKinds: number
  #turns = 0

  /** `limits` maps each kind to the maximum number of slots that it may use. */
  constructor(slots: number, limits: ReadonlyMap<string, number>) {
    this.#slots = slots
    this.#limits = limits
    this.#idleKinds = limits.size
  }

  get slots(): number {
    return this.#slots
  }

  get active(): number {
    return this.#active
  }

  get free(): number {
    return Math.max(0, this.#slots - this.#active - this.claimed)
  }

  /** True if the kinds compete for slots, because their limits add up to more than there are. */
  get areContested(): boolean {
    return [...this.#limits.values()].reduce((sum, limit) => sum + limit, 0) > this.#slots
  }

  limitOf(name: string): number {
    return Math.min(this.#slots, this.#limits.get(name) ?? Infinity)
  }

  activeOf(name: string): number {
    return this.#of(name).active
  }

  /** Returns how many more items of this kind may become active. */
  roomFor(name: string): number {
    const { active } = this.#of(name)
    const own = active === 0 ? 1 : 0
    const reserved = Math.min(this.#idleKinds - own, Math.floor(this.#slots / 10))
    // The slots of a claim in flight are subtracted too, because that claim may be for this kind.
    const belowLimit = Math.max(0, (this.#limits.get(name) ?? Infinity) - active - this.claimed)
    return Math.min(belowLimit, Math.max(this.free - reserved, Math.min(own, this.free)))
  }

  /** Returns a negative number if the kind `a` gets a free slot before the kind `b`. */
  compare(a: string, b: string): number {
    const first = this.#of(a)
    const second = this.#of(b)
    return first.active - second.active || first.turn - second.turn
  }

  /** Records that an item has taken a slot (1), or has given it up (-1). */
  change(name: string, by: 1 | -1): void {
    const { active, turn } = this.#of(name)
    this.#kinds.set(name, { active: active + by, turn: by === 1 ? ++this.#turns : turn })
    this.#active += by
    this.#idleKinds += Number(active + by === 0) - Number(active === 0)
  }

  copy(): SlotShares {
    const copy = new SlotShares(this.#slots, this.#limits)
    for (const [name, kind] of this.#kinds) copy.#kinds.set(name, kind)
    copy.#active = this.#active
    copy.#idleKinds = this.#idleKinds
    copy.#turns = this.#turns
    return copy
  }

  #of(name: string) {
    return this.#kinds.get(name) ?? IDLE
  }
}

/**
 * The default of `concurrencyPerWorker`. A job gets few slots, because it is often CPU-bound. A saga mostly waits for
 * other services, and ten slow calls must not hold back all other sagas of its kind.
 */
const SLOTS_PER_KIND = { job: 10, saga: 100, schedule: 100 }

/** The limits of one kind in one worker. Operators read them from `work_runner`. */
export interface Limits extends Pick<ResolvedWorkOptions, 'concurrency' | 'rate' | 'ordered'> {
  readonly concurrencyPerKey?: number | 'varies' | undefined
  readonly ratePerKey?: { readonly limit: number | 'varies'; readonly perMs: number } | undefined
  readonly concurrencyPerWorker: number
}

/**
 * True if the kind has a limit that applies across workers. Its items must then be claimed in the store, and
 * cannot begin directly in the process that starts them.
 */
export function isLimited(limits: Limits | ResolvedWorkOptions): boolean {
  return (limits.concurrency ?? limits.concurrencyPerKey ?? limits.rate ?? limits.ratePerKey) !== undefined
}

/**
 * Returns the limits of a kind in this worker. Unless the kind sets `concurrencyPerWorker`, that limit is the
 * largest of `SLOTS_PER_KIND` and any concurrency that the application has set for the kind or for the
 * worker.
 */
export function limitsOf({ kind, options }: ResolvedDefinition, ofWorker: number | undefined): Limits {
  const { concurrency, concurrencyPerKey, rate, ratePerKey } = options
  const {
    concurrencyPerWorker = Math.max(
      SLOTS_PER_KIND[kind],
      concurrency ?? 0,
      typeof concurrencyPerKey === 'number' ? concurrencyPerKey : 0,
      ofWorker ?? 0,
    ),
  } = options
  const shown = (limit: KeyLimit) => (typeof limit === 'function' ? 'varies' : limit)
  return {
    concurrency,
    concurrencyPerKey: concurrencyPerKey && shown(concurrencyPerKey),
    concurrencyPerWorker,
    ordered: options.ordered || undefined,
    rate,
    ratePerKey: ratePerKey && { ...ratePerKey, limit: shown(ratePerKey.limit) },
  }
}

export function sharesOf(
  definitions: readonly ResolvedDefinition[],
  ofWorker: number | undefined,
): SlotShares {
  const limits = new Map(
    definitions.map((definition) => [definition.name, limitsOf(definition, ofWorker).concurrencyPerWorker]),
  )
  return new SlotShares(ofWorker ?? [...limits.values()].reduce((sum, limit) => sum + limit, 0), limits)
}

const IDLE = { active: 0, turn: 0 }
