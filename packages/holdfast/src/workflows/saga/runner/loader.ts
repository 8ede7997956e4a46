import { failpoint } from '../../../core/diagnostics/failpoint.ts'
import { CLOCK_TOLERANCE_MS } from '../../../core/time/clock-tolerance.ts'
import type { HeldLease } from '../../../primitives/lease/held-lease.ts'
import { DueFloor } from '../../../primitives/worker/due-floor.ts'
import { WATCH_MS } from '../../../primitives/worker/idle-watch.ts'
import { type Sql, sql } from '../../../store/sql/sql.ts'
import type { Store } from '../../../store/store.ts'
import { isNotApplied } from '../attempts/retry-policy.ts'
import type { AnySaga } from '../definition.ts'
import type { SagaRun } from '../execution/saga-run.ts'
import type { Guard } from '../journal/journal-statements.ts'
import { partitionsOf, sagaOfPartition } from '../journal/rows.ts'
import type { Signal } from '../journal/signals.ts'
import { type ClaimedSaga, claim } from './claim.ts'
import { EVENTS_MAX, firstWork, markRead, type PollResult, pollPartitions, readEvents } from './events.ts'
import { markOverdue } from './overdue.ts'
import { guardOf, type Partitions } from './partitions.ts'
import { forwardEvents } from './pass-on.ts'
import { readHeld, release } from './release.ts'
import type { SagasInMemory } from './sagas-in-memory.ts'
import { SUSPECT_CRASHES } from './schedule.ts'
import { wakeEarly } from './wake-early.ts'

interface LoaderOptions {
  readonly store: Store
  readonly known: ReadonlyMap<string, AnySaga>
  readonly partitions: Partitions
  readonly runs: SagasInMemory
  /** The names of the sagas that schedules start. */
  readonly scheduled: ReadonlySet<string>
  start(claimed: ClaimedSaga, guard: Guard): SagaRun | undefined
}

/** How often to search for dropped sagas. These are assigned to this runner but missing from its memory. */
const SWEEP_MS = 5_000
/** How often to search for sagas that have timed out behind a limit. */
const OVERDUE_MS = 1_000

/** Loads a runner's sagas when they are due, and delivers events to the loaded sagas. */
export class SagaLoader {
  /** From the latest poll. See `PollResult`. */
  idleMs = 0
  /** Resolves when the latest claim has failed, or its sagas are in memory. */
  loaded: Promise<unknown> = Promise.resolve()
  readonly floor: DueFloor
  readonly #usageFloors = new Map<string, number>()
  readonly #parts: LoaderOptions
  /** The store's clock minus the monotonic clock of this process. Undefined before the first poll. */
  #offsetMs: number | undefined
  #suspects: SagaRun[] = []
  #sweepAtMs = 0
  #overdueAtMs = 0
  #wasClockSetBack = false

  constructor(parts: LoaderOptions) {
    this.#parts = parts
    this.floor = new DueFloor(parts.store, 'saga', 'saga_signal')
  }

  get isReady(): boolean {
    return this.#offsetMs !== undefined
  }

  /** Estimates the current time on the store's clock. */
  nowMs(): number {
    const { clock } = this.#parts.store
    return Math.floor(this.#offsetMs === undefined ? clock.now() : clock.monotonic() + this.#offsetMs)
  }

  /** Makes the next poll run `#sweep`. Call it if a saga might have left memory without being released. */
  sweepSoon(): void {
    this.#sweepAtMs = 0
  }

  /** A condition that is true if a poll would soon find work, or that the store's clock has jumped. */
  needsPoll(): Sql {
    const { store, partitions } = this.#parts
    const { nowMs } = store.dialect
    const names = partitions.open().map(({ name }) => name)
    if (this.floor.maySink || (names.length > 0 && this.#sweepAtMs === 0)) return sql`true`
    return sql`abs(${nowMs} - ${this.nowMs()}) > ${CLOCK_TOLERANCE_MS} or exists (select 1 from ${firstWork(store, names, this.floor.ms)}
      where due_at_ms <= ${nowMs} + ${WATCH_MS} or unread is not null)`
  }

  /** Polls once. Returns true if there might be more sagas to load. */
  async poll(): Promise<boolean> {
    const { store, partitions, runs, scheduled } = this.#parts
    const held = partitions.open()
    const names = held.map((lease) => lease.name)
    const { due, unread } = await this.#pollPartitions(names)
    if (names.length === 0) return false
    const { clock } = store
    // A sweep passes dead rows, so a routine one waits for a poll without a floor.
    if (this.#sweepAtMs === 0 || (this.floor.ms === 0 && clock.monotonic() >= this.#sweepAtMs)) {
      this.#sweepAtMs = clock.monotonic() + SWEEP_MS
      await this.#sweep(held).finally(() => this.floor.lower())
      return true
    }
    // Events can make sagas due, so the next poll follows immediately.
    const hasMoreEvents = unread.length > 0 && (await this.#deliverEvents(held, unread))
    if (due.length === 0) return hasMoreEvents
    if (clock.monotonic() >= this.#overdueAtMs) await this.#markOverdue(due)
    const roomIn = (partition: string): number => runs.roomFor(sagaOfPartition(partition))
    const wanted = due.filter(
      (partition) => roomIn(partition) > 0 || scheduled.has(sagaOfPartition(partition)),
    )
    runs.isBehind = due.some((partition) => roomIn(partition) === 0)
    if (wanted.length === 0) return hasMoreEvents
    const room = Math.max(1, Math.min(...wanted.map(roomIn)))
    const loading = this.#load(wanted)
    this.loaded = loading.catch(() => {})
    return (await loading) >= room || hasMoreEvents
  }

  /** Claims due sagas and runs them. Returns their number. */
  async #load(partitions: readonly string[]): Promise<number> {
    const claimed = await this.#claim(partitions)
    await failpoint('saga.claimed')
    for (const one of claimed) this.#start(one)
    return claimed.length
  }

  async #markOverdue(due: readonly string[]): Promise<void> {
    const { store, known } = this.#parts
    const limited = [...known.values()].filter(
      ({ name, isLimited, options }) =>
        (isLimited || options.debounce) && due.some((partition) => partition.startsWith(`${name}/`)),
    )
    this.#overdueAtMs = store.clock.monotonic() + OVERDUE_MS
    if (limited.length > 0)
      await markOverdue(
        store,
        limited.map(({ name }) => name),
        this.floor.ms,
      )
  }

  async #pollPartitions(names: readonly string[]): Promise<PollResult> {
    const { store, known } = this.#parts
    let askedAtMs = 0
    const read = (floorMs: number): Promise<PollResult> => {
      // Sagas with limits compete with those of other runners, so the floor must stay below these too.
      const rivals = this.floor.isActive ? [...known.values()].filter(({ isLimited }) => isLimited) : []
      askedAtMs = store.clock.monotonic()
      return pollPartitions(
        store,
        [...new Set([...names, ...rivals.flatMap(({ name }) => partitionsOf(name))])],
        floorMs,
      )
    }
    const found = await this.floor.poll(read, ({ earliestMs, nowMs }) => [earliestMs - nowMs])
    if (this.floor.ms === 0) this.#usageFloors.clear()
    const offsetMs = Math.round(found.nowMs - (askedAtMs + store.clock.monotonic()) / 2)
    this.#wasClockSetBack ||= offsetMs < (this.#offsetMs ?? offsetMs) - CLOCK_TOLERANCE_MS
    this.#offsetMs = offsetMs
    this.idleMs = found.idleMs
    const isOwn = (name: string): boolean => names.includes(name)
    return { ...found, due: found.due.filter(isOwn), unread: found.unread.filter(isOwn) }
  }

  /**
   * Releases sagas that this runner has dropped from memory, so that they can be loaded again. Reads the
   * store before checking memory. In the opposite order, a newly started saga could be released by mistake.
   */
  async #sweep(held: readonly HeldLease[]): Promise<void> {
    const { store, runs } = this.#parts
    const names = held.map(({ name }) => name)
    const lost = (await readHeld(store, names)).filter((id) => !runs.has(id))
    if (lost.length > 0) await release(store, held, lost)
    if (this.#wasClockSetBack) for (const name of names) await wakeEarly(store, name)
    this.#wasClockSetBack = false
  }

  /**
   * Hands events to the sagas in memory, and wakes the other sagas. Returns true if another poll may find
   * more work.
   */
  async #deliverEvents(held: readonly HeldLease[], partitions: readonly string[]): Promise<boolean> {
    const { store, runs } = this.#parts
    const events = await readEvents(store, partitions, this.floor.ms)
    await failpoint('saga.events')
    const byRun = new Map<SagaRun, Signal[]>()
    const others: Signal[] = []
    for (const event of events) {
      const run = runs.get(event.sagaId)
      if (run === undefined || run.over || run.row.incarnation !== event.incarnation) others.push(event)
      else byRun.set(run, [...(byRun.get(run) ?? []), event])
    }
    for (const [run, signals] of byRun) run.receive(signals)
    const delivered = [...byRun.values()].flat()
    const marked = await markRead(store, held, { delivered, others }, this.floor.isActive)
    if (marked < events.length) {
      const numbers = events.map(({ number }) => number)
      await forwardEvents(store, store.dialect.isOneOf(sql`number`, 'bigint', numbers))
    }
    return marked > delivered.length || (marked > 0 && events.length === EVENTS_MAX)
  }

  async #claim(due: readonly string[]): Promise<ClaimedSaga[]> {
    const { store, known, partitions, runs } = this.#parts
    this.#suspects = this.#suspects.filter((run) => !run.over)
    try {
      return await claim(store, {
        held: partitions.open().filter(({ name }) => due.includes(name)),
        known,
        floorMs: this.floor.ms,
        usageFloors: this.floor.isActive ? this.#usageFloors : undefined,
        shares: runs.shares.copy(),
        suspects: this.#suspects.filter((run) => !run.idle).map(({ row }) => row.crashes),
        isLeaving: (id) => runs.has(id),
      })
    } catch (error) {
      if (!isNotApplied(error)) this.sweepSoon()
      throw error
    }
  }

  #start(claimed: ClaimedSaga): void {
    const lease = this.#parts.partitions.held().find(({ name }) => name === claimed.row.partition)
    const run = lease && this.#parts.start(claimed, guardOf(lease))
    if (run === undefined) this.sweepSoon()
    else if (claimed.row.crashes >= SUSPECT_CRASHES) this.#suspects.push(run)
  }
}
