import { type Deferred, deferred } from '../../../core/time/deferred.ts'
import type { SagaRun } from '../execution/saga-run.ts'
import type { SagaEnd } from '../journal/rows.ts'

interface Held {
  readonly run: SagaRun
  readonly ended: Deferred<SagaEnd>
}

/** The sagas that one runner has in memory. Only active sagas count towards its concurrency limit. */
export class SagasInMemory {
  readonly #held = new Map<string, Held>()
  readonly #concurrency: number
  #active = 0
  #onRemoved: (() => void)[] = []
  /** True if the store may contain due sagas that the runner has not loaded because it had no capacity. */
  isBehind = false
  readonly counts = { completed: 0, failed: 0, cancelled: 0, stuck: 0 }

  constructor(concurrency: number) {
    this.#concurrency = concurrency
  }

  get size(): number {
    return this.#held.size
  }

  get waiting(): number {
    return this.#held.size - this.#active
  }

  get room(): number {
    return Math.max(0, this.#concurrency - this.#active)
  }

  has(id: string): boolean {
    return this.#held.has(id)
  }

  get(id: string): SagaRun | undefined {
    return this.#held.get(id)?.run
  }

  ended(id: string): Promise<SagaEnd> | undefined {
    return this.#held.get(id)?.ended.promise
  }

  all(): SagaRun[] {
    return [...this.#held.values()].map(({ run }) => run)
  }

  of(partition: string): SagaRun[] {
    return this.all().filter((run) => run.row.partition === partition)
  }

  add(run: SagaRun): void {
    this.#held.set(run.id, { run, ended: deferred() })
    this.#active += 1
  }

  setIdle(idle: boolean): void {
    this.#active += idle ? -1 : 1
  }

  /**
   * Removes a saga from memory. Returns false if it was already removed. `ended` is undefined if the saga was
   * parked or dropped, for example because the runner lost its lease.
   */
  remove(run: SagaRun, ended: SagaEnd | undefined): boolean {
    const held = this.#held.get(run.id)
    if (held?.run !== run) return false
    this.#held.delete(run.id)
    if (!run.idle) this.#active -= 1
    if (ended !== undefined && isFinalState(ended.state)) this.counts[ended.state] += 1
    // The state `running` makes `handle.result()` fall back to polling the store.
    held.ended.resolve(ended ?? { state: 'running', output: null, reason: null })
    for (const resolve of this.#onRemoved.splice(0)) resolve()
    return true
  }

  /** Resolves when no saga of this partition is in memory. */
  async partitionDrained(partition: string): Promise<void> {
    while (this.of(partition).length > 0) await new Promise<void>((resolve) => this.#onRemoved.push(resolve))
  }
}

function isFinalState(state: string): state is keyof SagasInMemory['counts'] {
  return state !== 'running' && state !== 'compensating'
}
