import { TIMER_MAX_MS } from '../../core/validation/option-schemas.ts'
import type { HeldLease } from '../../primitives/lease/held-lease.ts'
import { KeptLeases } from '../../primitives/lease/keeper-loop.ts'
import { uniqueOwner } from '../../primitives/lease/owner.ts'
import type { Life } from '../../primitives/worker/background.ts'
import { sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import { limitsOf } from '../claim/slot-shares.ts'
import { columns } from '../rows/columns.ts'
import { type Holder, RUNNERS } from '../rows/holders.ts'
import { wakeRunner } from '../rows/wake-runners.ts'
import { storedKindOf } from '../start/stored-kind.ts'
import type { ResolvedRunner } from './runner-options.ts'

interface LeaseEvents {
  onGained(): void
  /** Resolves when all items have left memory. */
  onDrain(): Promise<void>
  onLost(lease: HeldLease): void
}

const SPARE_MAX_MS = 5_000

/** The one lease of a runner, and its rows in `work_runner`. */
export class RunnerLease {
  readonly owner: string
  readonly #store: Store
  readonly #options: ResolvedRunner
  readonly #ttlMs: number
  #lease: HeldLease | undefined
  #answeredAtMs: number
  #sparesUntilMs = 0
  /**
   * True if the last lease was lost because the store did not respond. False if the cause was in this process, such as
   * a blocked event loop.
   */
  wasLostInOutage = false

  /** `sinceMs` is the time since which the worker has tried to reach the store. */
  constructor(store: Store, options: ResolvedRunner, sinceMs: number) {
    this.#ttlMs = options.ttlMs ?? 10_000
    this.#answeredAtMs = sinceMs
    this.#store = store
    this.#options = options
    this.owner = uniqueOwner(options.owner)
  }

  /** The lease that the runner has acquired last. It may have been lost or released since. */
  get latest(): HeldLease | undefined {
    return this.#lease
  }

  get holder(): Holder | undefined {
    return this.#lease?.isHeld() ? { owner: this.owner, leaseEpoch: this.#lease.epoch } : undefined
  }

  /**
   * True if the store has been unreachable for so long that the leases of live runners may have expired, and
   * for a short time afterwards. This runner then releases no items of other runners, so that those have time
   * to acquire their leases again.
   */
  get isAfterOutage(): boolean {
    const nowMs = this.#store.clock.monotonic()
    return nowMs - this.#answeredAtMs > this.#ttlMs / 2 || nowMs < this.#sparesUntilMs
  }

  holds({ owner, leaseEpoch }: Holder): boolean {
    return owner === this.owner && this.holder?.leaseEpoch === leaseEpoch
  }

  run(life: Life, { onGained, onDrain, onLost }: LeaseEvents): Promise<void> {
    const { owner } = this
    const unregister = sql`delete from ${this.#store.table('work_runner')} where owner = ${owner}`
    return new KeptLeases({ ...life, started() {} }, this.#store, {
      scope: RUNNERS,
      names: [owner],
      share: false,
      owner,
      ttlMs: this.#ttlMs,
      drainTimeoutMs: TIMER_MAX_MS, // each step has its own timeout
      onGained: (lease) => {
        this.#lease = lease
        onGained()
      },
      // A failure to delete the runner's rows in `work_runner` is ignored. Readers ignore those rows anyway
      // once the lease has ended.
      onDrain: async () => {
        await Promise.all([
          onDrain(),
          this.#store.autocommitExecute(unregister, { urgent: true }).catch(() => {}),
        ])
      },
      onLost: (lease) => {
        this.wasLostInOutage = lease.signal.reason?.cause !== undefined
        onLost(lease)
      },
      onAnswer: () => {
        const nowMs = this.#store.clock.monotonic()
        if (nowMs - this.#answeredAtMs > this.#ttlMs / 2)
          this.#sparesUntilMs = nowMs + Math.min(this.#ttlMs / 2, SPARE_MAX_MS)
        this.#answeredAtMs = nowMs
      },
    }).run()
  }

  /**
   * Lists the runner's kinds in `work_runner`. Each kind also gets a row with an empty owner, which outlives
   * the runner and records that the kind has had a runner.
   */
  async register(): Promise<void> {
    const { dialect, table } = this.#store
    const { definitions, concurrency } = this.#options
    const facts = new Map(
      definitions.map((definition) => [
        definition.name,
        [storedKindOf(definition), JSON.stringify(limitsOf(definition, concurrency))],
      ]),
    )
    const names = [...facts.keys()].sort()
    const rows = ['', this.owner].flatMap((owner) =>
      names.map((name) => [name, owner, ...(facts.get(name) ?? [])]),
    )
    await this.#store.autocommitExecute(
      sql`
        insert into ${table('work_runner')} as r (name, owner, kind, limits)
        select g.name, g.owner, g.kind, g.limits
        from ${dialect.rowsAs('g', columns('name owner kind limits'), rows)}
        where 1 = 1
        on conflict (name, owner) do update
        set kind = excluded.kind, limits = excluded.limits
        where r.limits <> excluded.limits
          or r.kind <> excluded.kind`,
      { urgent: true },
    )
    // Make the other runners poll, so that they learn of this runner and leave it a share of the work.
    for (const name of names) wakeRunner(this.#store, name)
  }
}
