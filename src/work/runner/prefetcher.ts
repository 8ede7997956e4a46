import { asBackgroundWork } from '../../core/diagnostics/channels.ts'
import { type Alarm, after } from '../../core/time/timer.ts'
import type { Store } from '../../store/store.ts'
import type { ClaimedItem } from '../claim/claim.ts'
import { handBack } from '../claim/hand-back.ts'
import type { PrefetchedJob } from '../claim/prefetched.ts'
import type { Holder } from '../rows/holders.ts'
import type { WorkRow } from '../rows/rows.ts'
import type { WorkInMemory } from './work-in-memory.ts'

interface RunnerParts {
  readonly store: Store
  readonly runs: WorkInMemory
  readonly stopping: AbortSignal
  start(holder: Holder, claimed: ClaimedItem): void
  sweepSoon(): void
}

/** Gives free slots to the prefetched jobs, and hands back those that get none. The rules are in claim/prefetched.ts. */
export class Prefetcher {
  readonly #parts: RunnerParts
  #willBegin = false
  #lateAlarm: Alarm | undefined
  readonly #handingBack = new Map<Promise<void>, readonly PrefetchedJob[]>()
  /** The jobs whose hand-back has failed, or has skipped their locked rows. */
  readonly #notHandedBack: PrefetchedJob[] = []

  constructor(parts: RunnerParts) {
    this.#parts = parts
  }

  /** True if the job is waiting for a slot or for its hand-back, so that a sweep must leave it alone. */
  keeps(id: string): boolean {
    const leaving = [this.#notHandedBack, ...this.#handingBack.values()].flat()
    return this.#parts.runs.prefetched.has(id) || leaving.some(({ item }) => item.row.id === id)
  }

  add(holder: Holder, items: readonly ClaimedItem[]): void {
    const { store, runs } = this.#parts
    if (items.length > 0) runs.prefetched.add(items, holder, store.clock.monotonic())
    this.#begin()
  }

  /** Fills the free slots, once the job that has freed one has left the stack. */
  beginSoon(): void {
    if (this.#willBegin || this.#parts.runs.prefetched.size === 0) return
    this.#willBegin = true
    void Promise.resolve().then(() => {
      this.#willBegin = false
      asBackgroundWork(() => this.#begin())
    })
  }

  #begin(): void {
    const { store, runs, stopping } = this.#parts
    const { prefetched } = runs
    if (prefetched.size === 0) return
    const nowMs = store.clock.monotonic()
    this.#handBack(stopping.aborted ? prefetched.take(() => true) : prefetched.takeLate(nowMs))
    while (runs.slowStart.room > 0) {
      const next = prefetched.next()
      if (next === undefined) break
      this.#parts.start(next.holder, next.item)
    }
    if (prefetched.size === 0 || this.#lateAlarm !== undefined) return
    this.#lateAlarm = after(store.clock, Math.ceil(prefetched.untilMs - nowMs), () => {
      this.#lateAlarm = undefined
      this.#begin()
    })
  }

  attemptFailed(name: string): void {
    this.#handBack(this.#parts.runs.prefetched.failed(name))
  }

  handBackWhere(matches: (row: WorkRow) => boolean): void {
    this.#handBack(this.#parts.runs.prefetched.take(({ item }) => matches(item.row)))
  }

  retryHandBacks(): void {
    this.#handBack(this.#notHandedBack.splice(0))
  }

  /** Resolves when all hand-backs have ended, and never rejects. */
  async handBackAll(): Promise<void> {
    this.#lateAlarm?.cancel()
    this.#lateAlarm = undefined
    this.retryHandBacks()
    this.handBackWhere(() => true)
    await Promise.all(this.#handingBack.keys())
  }

  /** If that fails, the next sweep tries again. */
  #handBack(jobs: readonly PrefetchedJob[]): void {
    if (jobs.length === 0) return
    const ended: Promise<void> = asBackgroundWork(() => handBack(this.#parts.store, jobs))
      .catch(() => jobs)
      .then((left) => {
        this.#handingBack.delete(ended)
        this.#notHandedBack.push(...left)
        if (left.length > 0) this.#parts.sweepSoon()
      })
    this.#handingBack.set(ended, jobs)
  }
}
