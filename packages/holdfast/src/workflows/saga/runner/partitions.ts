import { failpoint } from '../../../core/diagnostics/failpoint.ts'
import { batchPerTick } from '../../../core/time/batch-per-tick.ts'
import { after } from '../../../core/time/timer.ts'
import { TIMER_MAX_MS } from '../../../core/validation/option-schemas.ts'
import type { HeldLease } from '../../../primitives/lease/held-lease.ts'
import { uniqueOwner } from '../../../primitives/lease/owner.ts'
import { raiseEpoch } from '../../../primitives/lease/raise-epoch.ts'
import { type LeasedPart, runPartitions } from '../../../primitives/lease/run-partitions.ts'
import type { Life } from '../../../primitives/worker/background.ts'
import { every } from '../../../primitives/worker/every.ts'
import { runTogether } from '../../../primitives/worker/run-together.ts'
import type { Store } from '../../../store/store.ts'
import type { Guard } from '../journal/journal-statements.ts'
import { isSpare, partitionsOf, scopeOf } from '../journal/rows.ts'
import { passOn } from './pass-on.ts'
import { readHeld, release } from './release.ts'
import type { ResolvedRunner } from './runner-options.ts'
import { readEarly, wakeEarly } from './wake-early.ts'

interface PartitionEvents {
  /** Called when the runner has taken over a partition and can start to load its sagas. */
  onOpen(): void
  /** Parks the sagas that the partition has in memory. Resolves when these sagas have left it. */
  onDrain(partition: string): Promise<void>
  onLost(lease: HeldLease): void
}

/** If steps run for longer than this during a handover, their partition loads other sagas meanwhile. */
const CLOSED_MS = 1_000
/** How often a partition that waits for its steps passes new sagas on. */
const PASS_ON_MS = 500

export function guardOf({ name, owner, epoch }: HeldLease): Guard {
  return { partition: name, owner, epoch }
}

/**
 * The partitions that one runner holds. Each saga definition has its own partitions, and only runners with
 * that definition compete for them. Several services or versions can therefore share a database without
 * configuration.
 */
export class Partitions {
  readonly #life: Life
  readonly #store: Store
  readonly #options: ResolvedRunner
  readonly owner: string
  readonly #events: PartitionEvents
  readonly #names: ReadonlyMap<string, readonly string[]>
  readonly #leases = new Map<string, HeldLease>()
  readonly #draining = new Set<string>()
  /**
   * Tracks unfinished start-up work for `isReady`. A saga definition is listed (by lease scope) until it has
   * its partitions. A partition is listed (by name) during its takeover.
   */
  readonly #pending = new Set<string>()
  /** Partitions are gained together, and usually need no write. Writes stay separate, since a row may be locked. */
  readonly #mayNeedWrites = batchPerTick(
    async (names: string[]) =>
      (await readHeld(this.#store, names)).length > 0 || (await readEarly(this.#store, names)).length > 0,
  )

  constructor(life: Life, store: Store, options: ResolvedRunner, events: PartitionEvents) {
    this.#life = life
    this.#store = store
    this.#options = options
    this.owner = uniqueOwner(options.owner)
    this.#events = events
    this.#names = new Map(options.sagas.map(({ name }) => [name, partitionsOf(name)]))
  }

  /** Holds partitions until the runner stops, then waits for their sagas and releases them. */
  async run(running: Life): Promise<void> {
    const { sagas, ttlMs = 10_000 } = this.#options
    for (const { name } of sagas) this.#pending.add(scopeOf(name))
    await runTogether(
      running,
      ...sagas.map(({ name }) => (inner: Life) => {
        const life = { ...inner, started: () => void this.#pending.delete(scopeOf(name)) }
        return runPartitions(life, this.#store, {
          scope: scopeOf(name),
          names: partitionsOf(name).filter((partition) => !isSpare(partition)),
          spares: partitionsOf(name).filter(isSpare),
          owner: this.owner,
          ttlMs,
          drainTimeoutMs: TIMER_MAX_MS, // each step has its own time limit
          open: (lease) => this.#open(lease),
        })
      }),
    )
  }

  #open(lease: HeldLease): LeasedPart {
    lease.signal.addEventListener(
      'abort',
      () => {
        if (this.#leases.get(lease.name)?.epoch === lease.epoch) this.#leases.delete(lease.name)
        this.#draining.delete(lease.name)
        this.#events.onLost(lease)
      },
      { once: true },
    )
    void this.#takeOver(lease)
    return {
      drain: async () => {
        const drained = new AbortController()
        if (lease.isHeld()) void this.#passOn(lease, drained.signal)
        await this.#drain(lease).finally(() => drained.abort())
      },
    }
  }

  #passOn(lease: HeldLease, drained: AbortSignal): Promise<void> {
    const { log } = this.#life
    const life = { ...this.#life, stopping: drained, aborting: drained }
    const task = { name: 'pass new sagas to other runners', intervalMs: PASS_ON_MS, isDelayed: true }
    return every(life, task, async (signal) =>
      this.isOpen(lease.name) ? undefined : passOn(this.#store, lease, signal),
    ).catch((error: unknown) => log.warn(`cannot ${task.name}`, { error }))
  }

  /** Lets running steps finish. The first round of waiting does not hold up the partition's other sagas. */
  async #drain(lease: HeldLease): Promise<void> {
    const { name } = lease
    if (lease.isHeld()) this.#draining.add(name)
    const reopen = after(this.#life.clock, CLOSED_MS, () => {
      if (lease.isHeld()) this.#draining.delete(name)
    })
    await this.#events.onDrain(name)
    reopen.cancel()
    if (!lease.isHeld()) return
    this.#draining.add(name)
    await this.#events.onDrain(name)
  }

  get count(): number {
    return [...this.#leases.keys()].filter((name) => !isSpare(name)).length
  }

  /** Includes the partitions that the runner is handing over. */
  held(): HeldLease[] {
    return [...this.#leases.values()]
  }

  /** True if this runner has acquired its share of the partitions of every saga definition. */
  get isReady(): boolean {
    return this.#pending.size === 0
  }

  get isStopping(): boolean {
    return this.#life.stopping.aborted
  }

  /** Returns the partitions from which sagas may be loaded. Returns none while the runner is stopping. */
  open(): HeldLease[] {
    if (this.#life.stopping.aborted) return []
    return [...this.#leases.values()].filter((lease) => this.#isOpen(lease))
  }

  /**
   * Picks a partition for a new saga. Always picks the first available partition, so that a journal commit
   * has to check only a few leases.
   */
  pick(saga: string): Guard | undefined {
    for (const name of this.#names.get(saga) ?? []) {
      const lease = this.#leases.get(name)
      if (lease !== undefined && this.#isOpen(lease)) return guardOf(lease)
    }
    return undefined
  }

  /** True while this runner holds the partition under this epoch. */
  holds({ partition, owner, epoch }: Guard): boolean {
    const lease = this.#leases.get(partition)
    return lease?.owner === owner && lease.epoch === epoch && lease.isHeld()
  }

  /**
   * Raises a partition's epoch, so that participants accept its calls again. This is needed if the store has
   * lost commits and returned to an older epoch. Does nothing if another runner holds the partition.
   */
  async raiseEpoch({ partition, epoch }: Guard, above: bigint): Promise<void> {
    const lease = this.#leases.get(partition)
    if (lease?.epoch === epoch) await raiseEpoch(this.#store, lease, above)
  }

  /** False if the runner is stopping, or is handing the partition over. */
  isOpen(partition: string): boolean {
    return !this.isStopping && !this.#draining.has(partition)
  }

  #isOpen(lease: HeldLease): boolean {
    return lease.isHeld() && !this.#draining.has(lease.name)
  }

  /** Releases the sagas that the previous holder had in memory, then opens the partition for loading. */
  async #takeOver(lease: HeldLease): Promise<void> {
    const { clock, stopping } = this.#life
    this.#pending.add(lease.name)
    const activity = this.#life.activity('take over sagas', { maxDelayMs: 2_000 })
    while (lease.isHeld() && !stopping.aborted) {
      try {
        await failpoint('saga.takeover')
        if (await this.#mayNeedWrites(lease.name)) {
          await release(this.#store, [lease])
          await wakeEarly(this.#store, lease.name)
        }
        activity.succeeded()
        break
      } catch (error) {
        await clock.sleep(activity.failed(error, { partition: lease.name }), stopping).catch(() => {})
      }
    }
    activity.ended()
    this.#pending.delete(lease.name)
    if (!lease.isHeld() || stopping.aborted) return
    this.#leases.set(lease.name, lease)
    this.#events.onOpen()
  }
}
