import { orAbort } from '../../core/time/abort.ts'
import type { Life } from '../../primitives/worker/background.ts'
import type { Store } from '../../store/store.ts'
import { release } from '../claim/release.ts'
import type { Journal } from '../journal/journal.ts'
import type { WorkLoader } from './loader.ts'
import type { RunnerLease } from './runner-lease.ts'
import type { WorkInMemory } from './work-in-memory.ts'

/**
 * How long a stopping runner tries to release the items that it has interrupted. If it fails, the next runner
 * counts the interruption as a crash.
 */
const RELEASE_MS = 2_000

interface RunnerParts {
  readonly store: Store
  readonly lease: RunnerLease
  readonly loader: WorkLoader
  readonly journal: Journal
  readonly runs: WorkInMemory
}

/** Empties a runner's memory when it stops or loses its lease. */
export class Shutdown {
  readonly #parts: RunnerParts
  /** Set if a stop has interrupted items. Resolves when they are released. The runner keeps its lease until then. */
  #released: Promise<void> | undefined

  constructor(parts: RunnerParts) {
    this.#parts = parts
  }

  /** Resolves when all items have left memory, and their writes have committed. */
  async drain(): Promise<void> {
    await this.#park()
    await this.#parts.journal.drained()
    await this.#released
  }

  /**
   * Parks all items, and resolves when they have left memory. Waits for any claim in flight first, so that
   * its items are parked too. If they stayed marked as held, the next runner would assume that they had
   * crashed.
   */
  async #park(): Promise<void> {
    await this.#parts.loader.loaded
    await this.#parts.loader.ordered.answered()
    const runs = this.#parts.runs.all()
    for (const run of runs) run.activity.yield()
    await this.#parts.loader.prefetcher.handBackAll()
    await this.#parts.runs.left(runs)
  }

  /** Parks each item before its next step. The lease is released once all items have left memory. */
  begin(): void {
    void this.#parts.loader.prefetcher.handBackAll()
    for (const run of this.#parts.runs.all()) run.activity.yield()
  }

  /**
   * Aborts the steps that are still running when a stop times out, and releases their items while the lease is still
   * held.
   */
  interrupt(life: Life): Promise<void> {
    this.#released = this.#abortAndRelease(life)
    return this.#released
  }

  async #abortAndRelease({ aborting, log }: Life): Promise<void> {
    const { holder } = this.#parts.lease
    const steps = new Map(
      this.#parts.runs
        .all()
        .map(({ id, attempts }) => [id, [...attempts.open.values()].at(-1)?.call.step ?? null]),
    )
    this.loseAll(aborting.reason)
    const signal = AbortSignal.timeout(RELEASE_MS)
    try {
      if (steps.size > 0 && holder !== undefined) {
        await orAbort(this.#parts.journal.drained(), signal)
        await release(this.#parts.store, holder, [...steps.keys()], { steps, signal })
      }
      await orAbort(this.#park(), signal)
    } catch (error) {
      log.warn('could not release interrupted work; the next worker will assume a crash', { error })
    }
  }

  loseAll(reason: unknown): void {
    void this.#parts.loader.prefetcher.handBackAll()
    for (const run of this.#parts.runs.all()) run.lose(reason)
  }
}
