import { failpoint } from '../../../core/diagnostics/failpoint.ts'
import { CLOCK_TOLERANCE_MS } from '../../../core/time/clock-tolerance.ts'
import type { HeldLease } from '../../../primitives/lease/held-lease.ts'
import type { Store } from '../../../store/store.ts'
import { isNotApplied } from '../attempts/retry-policy.ts'
import type { AnySaga } from '../definition.ts'
import type { SagaRun } from '../execution/saga-run.ts'
import type { Guard } from '../journal/journal-statements.ts'
import type { SagaRow } from '../journal/rows.ts'
import {
  type Claim,
  type ClaimedSaga,
  claim,
  markRead,
  type PollResult,
  pollPartitions,
  readEvents,
  readHeld,
  release,
} from './claim.ts'
import { guardOf, type Partitions } from './partitions.ts'
import type { SagasInMemory } from './sagas-in-memory.ts'
import { wakeMisdated } from './wake-misdated.ts'

interface LoaderOptions {
  readonly store: Store
  readonly known: ReadonlyMap<string, AnySaga>
  readonly partitions: Partitions
  readonly runs: SagasInMemory
  start(claimed: ClaimedSaga, guard: Guard): SagaRun | undefined
}

/** How often to search for dropped sagas. These are assigned to this runner but missing from its memory. */
const SWEEP_MS = 5_000

/**
 * After this many runner crashes in a row, a saga is suspected of causing them. A runner runs only one
 * suspected saga at a time.
 */
const SUSPECT_CRASHES = 2

/** Loads a runner's sagas when they are due, and delivers events to the loaded sagas. */
export class SagaLoader {
  readonly #parts: LoaderOptions
  /** The store's clock minus the monotonic clock of this process. Undefined before the first poll. */
  #offsetMs: number | undefined
  #suspect: SagaRun | undefined
  #sweepAtMs = 0
  #wasClockSetBack = false

  constructor(parts: LoaderOptions) {
    this.#parts = parts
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

  /** Polls once. Returns true if there might be more sagas to load. */
  async poll(): Promise<boolean> {
    const { store, partitions, runs } = this.#parts
    const held = partitions.open()
    const names = held.map((lease) => lease.name)
    const { isDue, hasEvents } = await this.#pollPartitions(names)
    if (names.length === 0) return false
    const { clock } = store
    if (clock.monotonic() >= this.#sweepAtMs) {
      this.#sweepAtMs = clock.monotonic() + SWEEP_MS
      await this.#sweep(held)
      return true
    }
    if (hasEvents) await this.#deliverEvents(held)
    if (!isDue) return false
    if (runs.room === 0) {
      runs.isBehind = true
      return false
    }
    runs.isBehind = false
    const limit = runs.room
    const { claimed, hasMore } = await this.#claim(limit)
    await failpoint('saga.claimed')
    for (const one of claimed) this.#start(one)
    return hasMore
  }

  async #pollPartitions(names: readonly string[]): Promise<PollResult> {
    const { store } = this.#parts
    const askedAtMs = store.clock.monotonic()
    const found = await pollPartitions(store, names)
    const offsetMs = Math.round(found.nowMs - (askedAtMs + store.clock.monotonic()) / 2)
    this.#wasClockSetBack ||= offsetMs < (this.#offsetMs ?? offsetMs) - CLOCK_TOLERANCE_MS
    this.#offsetMs = offsetMs
    return found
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
    if (this.#wasClockSetBack) for (const name of names) await wakeMisdated(store, name)
    this.#wasClockSetBack = false
  }

  /**
   * Delivers signals and other events to the sagas in memory. If a saga is being parked, its events stay
   * unread, so that a later poll loads the saga again.
   */
  async #deliverEvents(held: readonly HeldLease[]): Promise<void> {
    const { store, runs } = this.#parts
    const names = held.map(({ name }) => name)
    const events = await readEvents(store, names)
    await failpoint('saga.events')
    const delivered = events.filter(({ id, incarnation, cancel, signals }) => {
      const run = runs.get(id)
      if (run === undefined || run.over || run.row.incarnation !== incarnation) return false
      run.mailbox.put(signals)
      if (cancel) run.cancellation.request('it was cancelled')
      run.wake()
      return true
    })
    await markRead(store, held, delivered)
  }

  async #claim(limit: number): Promise<Claim> {
    const { store, known, partitions, runs } = this.#parts
    let hasSuspect = this.#suspect !== undefined && !this.#suspect.over && !this.#suspect.idle
    const canLoad = ({ id, crashes }: SagaRow): boolean => {
      if (runs.has(id)) return false // it is being parked
      if (crashes < SUSPECT_CRASHES) return true
      if (hasSuspect) return false
      hasSuspect = true
      return true
    }
    try {
      return await claim(store, { held: partitions.open(), known, limit, canLoad })
    } catch (error) {
      if (!isNotApplied(error)) this.sweepSoon()
      throw error
    }
  }

  #start(claimed: ClaimedSaga): void {
    const lease = this.#parts.partitions.open().find(({ name }) => name === claimed.row.partition)
    const run = lease && this.#parts.start(claimed, guardOf(lease))
    if (run === undefined) this.sweepSoon()
    else if (claimed.row.crashes >= SUSPECT_CRASHES) this.#suspect = run
  }
}
