/**
 * A job is *prefetched* if a runner has claimed it before it has a slot for it. Uses no clock and no I/O;
 * runner/prefetcher.ts begins these jobs, or hands them back.
 *
 * A short job would otherwise leave its slot empty for a round trip and a commit, which is about as long as it
 * runs, and would pay a tenth of a claim. So in a backlog of jobs that have proved short, the runner claims as many
 * as it expects to begin within `HORIZON_MS`, and claims again when half of them have begun.
 *
 * Invariants:
 * - A job begins within `WAIT_MAX_MS` of the reply to its claim, or is *handed back*: it is queued again in its old
 *   place, as if it had not been claimed. See hand-back.ts.
 * - It is also handed back if two attempts in a row fail. Otherwise an outage of the store would cost each waiting job
 *   an attempt, although the runner can no longer claim any.
 * - In both cases, its kind must prove short again.
 * - A kind with a limit across workers is never prefetched, because the store counts held rows.
 */
import { type Deferred, deferred } from '../../core/time/deferred.ts'
import type { Holder } from '../rows/holders.ts'
import type { ClaimedItem } from './claim.ts'
import type { SlotShares } from './slot-shares.ts'

const HORIZON_MS = 50
const WAIT_MAX_MS = 100
/** A kind has proved short after this many jobs, if they have taken less than `HORIZON_MS` on average. */
const PROOF = 32
/** A kind must prove short again if none of its jobs has ended for this long. */
const PROOF_MS = 1_000
/** Limits the jobs that a crash delays or repeats. */
const PREFETCH_PER_SLOT = 5
export const PREFETCH_MAX = 100

export interface PrefetchedJob {
  readonly item: ClaimedItem
  readonly holder: Holder
  readonly untilMs: number
}

/** The waiting jobs of one kind, and what its latest jobs have shown. */
class Kind {
  /** The highest priority first, and otherwise in the order of their claims. */
  waiting: PrefetchedJob[] = []
  /** The number of jobs in the current proof. */
  ended = 0
  endedAtMs = -Infinity
  hasJustFailed = false
  averageMs = 0
  /** The number of jobs that the latest plan wanted to have waiting. */
  depth = 0
}

export class Prefetched {
  readonly #shares: SlotShares
  readonly #kinds = new Map<string, Kind>()
  readonly #byId = new Map<string, PrefetchedJob>()
  #changed: Deferred<void> | undefined

  /** `names` are the kinds whose jobs may be prefetched. */
  constructor(shares: SlotShares, names: readonly string[]) {
    this.#shares = shares
    for (const name of names) this.#kinds.set(name, new Kind())
  }

  get size(): number {
    return this.#byId.size
  }

  /** Resolves when jobs are added, or the last one has left. Undefined if none is waiting. */
  get changed(): Promise<void> | undefined {
    if (this.size === 0) return undefined
    this.#changed ??= deferred<void>()
    return this.#changed.promise
  }

  /** The time at which the next job must be handed back, or Infinity. */
  get untilMs(): number {
    const [oldest] = this.#byId.values()
    return oldest?.untilMs ?? Infinity
  }

  has(id: string): boolean {
    return this.#byId.has(id)
  }

  /** True if jobs of this kind may be prefetched. */
  takes(name: string): boolean {
    return this.#kinds.has(name)
  }

  /** The number of jobs of all kinds that the runner wants to have waiting. */
  get depth(): number {
    let sum = 0
    for (const { depth } of this.#kinds.values()) sum += depth
    return Math.min(sum, PREFETCH_MAX)
  }

  /** Records how long a job that has completed has had its slot. */
  ended(name: string, beganAtMs: number, nowMs: number): void {
    const kind = this.#kinds.get(name)
    if (kind === undefined) return
    kind.ended = nowMs - kind.endedAtMs > PROOF_MS ? 1 : kind.ended + 1
    kind.endedAtMs = nowMs
    kind.hasJustFailed = false
    kind.averageMs += (nowMs - beganAtMs - kind.averageMs) / Math.min(kind.ended, PROOF)
    if (!this.isShort(name, nowMs)) kind.depth = 0
  }

  /** Records a failed attempt, and takes the jobs that must be handed back. */
  failed(name: string): PrefetchedJob[] {
    const kind = this.#kinds.get(name)
    if (kind?.hasJustFailed) return this.#giveUp(new Set([name]))
    if (kind !== undefined) kind.hasJustFailed = true
    return []
  }

  isShort(name: string, nowMs: number): boolean {
    const kind = this.#kinds.get(name)
    if (kind === undefined || nowMs - kind.endedAtMs > WAIT_MAX_MS) return false
    return kind.ended >= PROOF && kind.averageMs <= HORIZON_MS
  }

  /** True if so many jobs of the kind are waiting that it needs no claim yet. */
  isStocked(name: string): boolean {
    const kind = this.#kinds.get(name)
    return kind !== undefined && kind.waiting.length > kind.depth / 2
  }

  /**
   * Returns how many jobs of a short kind to claim besides those for free slots. It can expect to have `slots`, and
   * is one of `kinds` that are prefetched.
   */
  plan(name: string, slots: number, kinds: number): number {
    const kind = this.#kinds.get(name) as Kind
    const perSlot = Math.min(PREFETCH_PER_SLOT, HORIZON_MS / kind.averageMs)
    kind.depth = Math.min(Math.floor(PREFETCH_MAX / kinds), Math.ceil(slots * perSlot))
    return Math.max(0, kind.depth - kind.waiting.length)
  }

  add(items: readonly ClaimedItem[], holder: Holder, nowMs: number): void {
    // A failover can lose a claim, so that the same job is claimed again.
    const ids = new Set(items.map(({ row }) => row.id).filter((id) => this.has(id)))
    if (ids.size > 0) this.take(({ item }) => ids.has(item.row.id))
    for (const item of items) {
      const { waiting } = this.#kinds.get(item.row.name) as Kind
      const one = { item, holder, untilMs: nowMs + WAIT_MAX_MS }
      waiting.splice(waiting.findLastIndex((other) => priorityOf(other) >= priorityOf(one)) + 1, 0, one)
      this.#byId.set(item.row.id, one)
    }
    this.#announce()
  }

  /** Takes the most urgent job that has a free slot. Within a priority, the kinds take turns. */
  next(): PrefetchedJob | undefined {
    let best: PrefetchedJob | undefined
    for (const [name, { waiting }] of this.#kinds) {
      const [first] = waiting
      if (first === undefined || this.#shares.roomFor(name) === 0) continue
      const order = best && (priorityOf(best) - priorityOf(first) || this.#shares.compare(name, nameOf(best)))
      if (order === undefined || order < 0) best = first
    }
    if (best === undefined) return undefined
    this.#kinds.get(nameOf(best))?.waiting.shift()
    this.#byId.delete(best.item.row.id)
    if (this.size === 0) this.#announce()
    return best
  }

  /** Takes all jobs of each kind in which one has waited too long, so that none of them overtakes it. */
  takeLate(nowMs: number): PrefetchedJob[] {
    if (nowMs < this.untilMs) return []
    return this.#giveUp(
      new Set([...this.#byId.values()].filter(({ untilMs }) => untilMs <= nowMs).map(nameOf)),
    )
  }

  #giveUp(names: ReadonlySet<string>): PrefetchedJob[] {
    const taken = this.take((one) => names.has(nameOf(one)))
    for (const name of names) this.#kinds.set(name, new Kind())
    return taken
  }

  take(matches: (one: PrefetchedJob) => boolean): PrefetchedJob[] {
    const taken = [...this.#byId.values()].filter(matches)
    if (taken.length === 0) return taken
    for (const { item } of taken) this.#byId.delete(item.row.id)
    for (const kind of this.#kinds.values())
      kind.waiting = kind.waiting.filter(({ item }) => this.has(item.row.id))
    if (this.size === 0) this.#announce()
    return taken
  }

  #announce(): void {
    this.#changed?.resolve()
    this.#changed = undefined
  }
}

const priorityOf = ({ item }: PrefetchedJob): number => item.row.priority
const nameOf = ({ item }: PrefetchedJob): string => item.row.name
