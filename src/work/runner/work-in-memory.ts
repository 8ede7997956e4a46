import type { Prefetched } from '../claim/prefetched.ts'
import type { SlotShares } from '../claim/slot-shares.ts'
import type { WorkRun } from '../replay/work-run.ts'
import type { WorkEnd } from '../rows/rows.ts'
import type { SlowStart } from './slow-start.ts'

/** The items that one runner has in memory. Only active items count towards its concurrency limit. */
export class WorkInMemory {
  readonly #held = new Map<string, WorkRun>()
  /** The items that have left memory, but keep their slots for an attempt that still runs. */
  readonly #endedWithAttempts = new Set<WorkRun>()
  /**
   * The ids of finished items that have released their slots, but whose final state has not committed yet.
   */
  readonly #ending = new Set<string>()
  readonly shares: SlotShares
  readonly slowStart: SlowStart
  readonly prefetched: Prefetched
  #onRemoved: (() => void)[] = []
  /** True if the store may contain due items that the runner has not claimed. */
  isBehind = false
  /** Set while the loader waits for short jobs to end. */
  onSlotFreed: (() => void) | undefined
  readonly counts = { completed: 0, failed: 0, cancelled: 0, stuck: 0 }
  /**
   * For the operators' throughput history: the numbers of completed items, of retries and of failed or stuck items, by
   * kind.
   */
  readonly countsByKind = new Map<string, { handled: number; retried: number; failed: number }>()

  constructor(shares: SlotShares, slowStart: SlowStart, prefetched: Prefetched) {
    this.prefetched = prefetched
    this.shares = shares
    this.slowStart = slowStart
  }

  get size(): number {
    return this.#held.size
  }

  get waiting(): number {
    return this.#held.size + this.#endedWithAttempts.size - this.shares.active
  }

  roomFor(name: string): number {
    return this.shares.roomFor(name)
  }

  count(name: string, outcome: 'handled' | 'retried' | 'failed', by = 1): void {
    const counts = this.countsByKind.get(name) ?? { handled: 0, retried: 0, failed: 0 }
    counts[outcome] += by
    this.countsByKind.set(name, counts)
  }

  has(id: string): boolean {
    return this.#held.has(id)
  }

  /**
   * True if the item's row must stay marked as held: the item is in memory, or one of its attempts is still
   * running although the item has finished.
   */
  keeps(id: string): boolean {
    return this.has(id) || [...this.#endedWithAttempts].some((run) => run.id === id)
  }

  /** Keeps a slot for a removed item until `ended` resolves. */
  async keepSlot(run: WorkRun, ended: Promise<void>): Promise<void> {
    this.#endedWithAttempts.add(run)
    this.shares.change(run.row.name, 1)
    await ended
    this.#endedWithAttempts.delete(run)
    this.shares.change(run.row.name, -1)
  }

  get(id: string): WorkRun | undefined {
    return this.#held.get(id)
  }

  all(): WorkRun[] {
    return [...this.#held.values()]
  }

  of(name: string): WorkRun[] {
    return this.all().filter((run) => run.row.name === name)
  }

  add(run: WorkRun): void {
    this.#held.set(run.id, run)
    this.slowStart.begun()
    this.shares.change(run.row.name, 1)
  }

  /**
   * Returns true if a finished item may release its slot before its final state has committed. Such items
   * would run again after a crash, so their number is limited. Without the limit, a runner whose claims
   * succeed while its journal writes fail could work through a whole backlog, all of which would have to run
   * again. With prefetched jobs, each claim is larger and carries more completions, so the limit grows.
   */
  admitEnd(id: string): boolean {
    this.slowStart.ends()
    if (!this.admitsEnds) return false
    this.#ending.add(id)
    return true
  }

  get admitsEnds(): boolean {
    return this.#ending.size < this.shares.slots + this.prefetched.depth
  }

  setIdle(name: string, idle: boolean): void {
    this.shares.change(name, idle ? -1 : 1)
    if (!idle) return
    this.slowStart.finished()
    this.onSlotFreed?.()
  }

  /**
   * Removes an item from memory. Returns false if it was already removed. `ended` is undefined if the item
   * was parked or dropped, for example because the runner lost its lease.
   */
  remove(run: WorkRun, ended: WorkEnd | undefined): boolean {
    if (this.#held.get(run.id) !== run) return false
    this.#held.delete(run.id)
    this.#ending.delete(run.id)
    run.writer.onBlocked = undefined
    if (!run.activity.idle) this.setIdle(run.row.name, true)
    if (ended !== undefined) this.counts[ended.state] += 1
    if (ended !== undefined && ended.state !== 'cancelled')
      this.count(run.row.name, ended.state === 'completed' ? 'handled' : 'failed')
    for (const resolve of this.#onRemoved.splice(0)) resolve()
    return true
  }

  /** Resolves when these runs have left memory. */
  async left(runs: readonly WorkRun[]): Promise<void> {
    for (const run of runs)
      while (this.#held.get(run.id) === run)
        await new Promise<void>((resolve) => this.#onRemoved.push(resolve))
  }
}
