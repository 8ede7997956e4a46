import type { Store } from '../../store/store.ts'
import type { ClaimedItem } from '../claim/claim.ts'
import type { ResolvedDefinition } from '../definition/definition.ts'
import type { Guard } from '../journal/claim-guard.ts'
import { AlreadyStarted, type Journal, WriteOutcomeUnknown } from '../journal/journal.ts'
import type { WorkRun } from '../replay/work-run.ts'
import { isReady, type NewItem, type WorkRow } from '../rows/rows.ts'
import { wakeRunner } from '../rows/wake-runners.ts'
import type { LocalRunner } from '../start/local-runners.ts'
import { execute } from './execute-code.ts'
import type { WorkLoader } from './loader.ts'
import type { RunnerLease } from './runner-lease.ts'
import type { WorkInMemory } from './work-in-memory.ts'

interface RunnerParts {
  readonly store: Store
  readonly known: ReadonlyMap<string, ResolvedDefinition>
  readonly lease: RunnerLease
  readonly loader: WorkLoader
  readonly journal: Journal
  readonly runs: WorkInMemory
  /** True if the runner may begin items of this kind. */
  isOpen(name: string): boolean
  /** Takes an item into memory. Returns undefined if its lease has expired or it is already there. */
  open(claimed: ClaimedItem, guard: Guard): WorkRun | undefined
  wake(): void
}

/** Runs the items that are started in the runner's own process, without a poll or a claim. */
export class LocalStarts implements LocalRunner {
  readonly #parts: RunnerParts

  constructor(parts: RunnerParts) {
    this.#parts = parts
  }

  room(name: string): Guard | undefined {
    const { loader, runs, known } = this.#parts
    // An item that is started in this process can run at once, without a claim. That is not allowed if it
    // would overtake due items. And if there are other runners, it is allowed only while this one is idle, so
    // that a burst of starts is spread over all runners.
    const overtakes = runs.isBehind && loader.seen?.due.some((kind) => !known.get(kind.name)?.isLimited)
    const isNext = !overtakes && (loader.seen?.peers === 0 || runs.shares.active === 0)
    const hasRoom = runs.roomFor(name) > 0 && runs.slowStart.room > runs.shares.claimed
    return loader.isReady && isNext && hasRoom ? this.holds(name) : undefined
  }

  holds(name: string): Guard | undefined {
    const holder = this.#parts.lease.holder
    return holder && this.#parts.isOpen(name) ? { ...holder, epoch: 1n } : undefined
  }

  async startWork(item: NewItem, guard: Guard): Promise<'started' | 'exists' | 'rejected' | 'unknown'> {
    const other = this.#parts.runs.get(item.id)
    if (other !== undefined) {
      // An item with this id is in memory, but its row might not be in the store. Return `rejected`, so that
      // the caller checks the store in a transaction.
      await other.writer.durable()?.catch(() => {})
      return 'rejected'
    }
    try {
      if (!isReady(item) || this.room(item.name) === undefined) await this.#insert(item, guard)
      else if (!(await this.#startHeld(item, guard))) return 'rejected'
      return 'started'
    } catch (error) {
      if (error instanceof AlreadyStarted) return 'exists'
      if (error instanceof WriteOutcomeUnknown) return 'unknown'
      if ((error as { code?: string }).code === 'STALE_EPOCH') return 'rejected'
      throw error
    }
  }

  /** Starts an item and runs it immediately, so that its start and its first call share one commit. */
  async #startHeld(given: NewItem, guard: Guard): Promise<boolean> {
    const { owner, leaseEpoch, epoch } = guard
    const item = {
      ...given,
      epoch,
      holder: owner,
      heldEpoch: leaseEpoch,
      startedAtMs: this.#parts.loader.time.nowMs(),
    }
    const run = this.#parts.open({ row: rowOf(item), calls: [], signals: [] }, guard)
    if (run === undefined) return false
    const started = run.startWith(item)
    execute(run)
    try {
      await started
      return true
    } catch (error) {
      run.lose(error)
      throw error
    }
  }

  /** Inserts an item with the journal's next commit, and leaves it to be claimed. */
  async #insert(item: NewItem, guard: Guard): Promise<void> {
    const { id, name, incarnation } = item
    const writes = this.#parts.journal.writer({ guard, id, name, incarnation, claimedAtMs: null }).pending()
    writes.start = item
    await writes.durable
    this.#parts.runs.isBehind = true
    wakeRunner(this.#parts.store, name)
  }

  offer(item: NewItem, guard: Guard): void {
    const claimed = { row: rowOf(item), calls: [], signals: [] }
    const isFull = this.room(item.name) === undefined
    if (guard.owner !== this.#parts.lease.owner) return
    const run = this.#parts.open(claimed, guard)
    if (run === undefined) this.#parts.loader.polls.sweepSoon()
    // Another item has taken the slot while the transaction was open.
    else if (isFull) void run.park(this.#parts.loader.time.nowMs())
    else {
      // A sweep may have released the row since its commit. A job's first attempt writes nothing that would
      // reveal this, so check the claim first.
      if (run.isJob) run.verifyClaim()
      execute(run)
    }
  }

  wake(): void {
    this.#parts.wake()
  }

  has(id: string): boolean {
    return this.#parts.runs.has(id)
  }
}

function rowOf(item: NewItem): WorkRow {
  const startedAtMs = item.startedAtMs as number
  const { id, incarnation, name, epoch, priority, totalTimeoutMs, delayMs, parentId, input } = item
  const deadlineAtMs = totalTimeoutMs === null ? null : startedAtMs + delayMs + totalTimeoutMs
  const fixed = {
    crashes: 0,
    interruptions: 0,
    progressOrder: 0,
    mismatchedAtMs: null,
  } as const
  return {
    id,
    incarnation,
    name,
    epoch,
    priority,
    parentId,
    input,
    inputCheck: item.inputCheck,
    isJob: item.kind === 'job',
    hasCompensation: item.hasCompensation,
    retryId: item.retryId,
    context: item.context,
    trace: item.trace,
    startedAtMs,
    claimedAtMs: startedAtMs,
    deadlineAtMs,
    ...fixed,
  }
}
