/**
 * Group commit for the work journal: the writes of many items share one statement and one commit.
 *
 * Each run (an item in memory) has a `JournalWriter`. Its writes are first *pending*, then *in flight* as
 * part of a batch, and finally durable or rejected. While `maxInFlight` batches are in flight, writes collect
 * for the next batch.
 *
 * Invariants:
 * - A run takes part in at most one batch at a time, so that its writes commit in order. A crash therefore
 *   cannot keep a later step and lose the result of an earlier step.
 * - After a write is rejected, all later writes of that run are rejected, because they may depend on it.
 * - A batch that got no reply is resent until the lease expires.
 * - If the database rejects a batch, or a row stays locked, each item is retried alone. These retries do not
 *   count towards `maxInFlight`, so that one item cannot block the others.
 * - The retries that wait for a locked row share one connection and get no priority in the pool, so that they
 *   cannot delay a lease's renewal. Their items give up their slots while they wait.
 * - The statement of a batch can include the runner's next claim, but only in its first attempt. If the claim
 *   were resent after a lost reply, it would claim a second set of items. The same holds for a hand-over.
 */

import { asBackgroundWork } from '../../core/diagnostics/channels.ts'
import { failpoint } from '../../core/diagnostics/failpoint.ts'
import { HoldfastError, isHoldfastError } from '../../core/errors/errors.ts'
import { backoffMs } from '../../core/time/backoff.ts'
import { type Deferred, deferred } from '../../core/time/deferred.ts'
import type { Activity } from '../../primitives/worker/background.ts'
import { afterTurn } from '../../store/engine/own-callback.ts'
import { PrioritySemaphore } from '../../store/priority-semaphore.ts'
import { isSealedError } from '../../store/sql/sealed.ts'
import type { Store, Transaction } from '../../store/store.ts'
import type { CallRow, NewItem, WorkChange } from '../rows/rows.ts'
import type { Guard } from './claim-guard.ts'
import {
  type BatchMode,
  type BatchResult,
  type CarriedClaim,
  commitBatch,
  type HandOver,
  isOnlyCompletion,
  SHARED_BATCH,
  type WorkWrites,
  writeBatch,
} from './journal-statements.ts'
import type { Precondition } from './preconditions.ts'

/** One item's writes for the next commit. */
export class PendingWrites {
  start: NewItem | undefined
  /** The newest version of each call, by position. */
  readonly calls = new Map<string, CallRow>()
  /** The positions of the calls that are not expected to have a row yet. */
  readonly newCalls = new Set<string>()
  change: WorkChange | undefined
  /** Additional statements that run in the same transaction. */
  readonly statements: ((tx: Transaction) => Promise<unknown>)[] = []
  /**
   * Set if the writes take the item to its point of no return, such as its pivot or its completion. If a cancellation
   * has committed first, the store rejects them. This function then removes the write that would pass that point, and
   * the other writes are sent again.
   */
  ifCancelled: (() => void) | undefined
  readonly durable: Promise<void>
  settle!: () => void
  fail!: (error: unknown) => void

  constructor() {
    this.durable = new Promise((resolve, reject) => {
      this.settle = resolve
      this.fail = reject
    })
    this.durable.catch(() => {}) // some writes are never awaited
  }
}

export type Author = Pick<WorkWrites, 'guard' | 'id' | 'name' | 'incarnation' | 'claimedAtMs'>

/** Keeps the writes of one item in order. */
export class JournalWriter {
  author: Author
  /** Called when a write starts to wait for a lock, and when the write has ended. */
  onBlocked: ((isBlocked: boolean) => void) | undefined
  /** The value of `dialect.serverRun` in this item's latest batch. Undefined before its first, and if `hasServerRun` is false. */
  serverRun: number | undefined
  readonly #schedule: (writer: JournalWriter) => void
  #preconditions: readonly Precondition[] = ['held']
  #pending: PendingWrites | undefined
  #inFlight: PendingWrites | undefined
  #rejected: { readonly error: unknown } | undefined

  constructor(author: Author, schedule: (writer: JournalWriter) => void) {
    this.author = author
    this.#schedule = schedule
  }

  /** The next commit verifies these, to detect data loss. Usually there is just the latest write. See preconditions.ts. */
  get preconditions(): readonly Precondition[] {
    return this.#preconditions
  }

  /**
   * Remembers a committed row, so that the next commit can detect if the store has lost it. Stops tracking
   * the older writes in `verified`, because this commit has confirmed that the store has them.
   */
  wrote(row: CallRow, verified: readonly Precondition[]): void {
    const replaced = new Set<Precondition>([...verified, row])
    this.#preconditions = this.#preconditions.filter((precondition) => !replaced.has(precondition))
    this.dependOn([row])
  }

  /** Makes the later writes fail if the store has lost any of `preconditions`. */
  dependOn(preconditions: readonly Precondition[]): void {
    if (preconditions.length > 0)
      this.#preconditions = [...this.#preconditions.filter((one) => one !== 'held'), ...preconditions]
  }

  /** Returns the pending writes. Everything added in the same turn of the event loop commits together. */
  pending(): PendingWrites {
    if (this.#pending !== undefined) return this.#pending
    const writes = new PendingWrites()
    if (this.#rejected !== undefined) writes.fail(this.#rejected.error)
    else {
      this.#pending = writes
      this.#schedule(this)
    }
    return writes
  }

  /** True if the pending writes complete the item. */
  get isCompleting(): boolean {
    return this.#pending?.change?.phase === 'completed'
  }

  get isDurable(): boolean {
    return (this.#pending ?? this.#inFlight ?? this.#rejected) === undefined
  }

  /** Resolves when all writes so far are durable. Returns undefined if they already are. */
  durable(): Promise<void> | undefined {
    if (this.#rejected !== undefined) return Promise.reject(this.#rejected.error)
    return (this.#pending ?? this.#inFlight)?.durable
  }

  /**
   * Takes the pending writes for a batch. Returns undefined if there are none, or if this item already has
   * writes in flight.
   */
  send(): PendingWrites | undefined {
    if (this.#inFlight !== undefined || this.#pending === undefined) return undefined
    this.#inFlight = this.#pending
    this.#pending = undefined
    return this.#inFlight
  }

  /** Marks the writes in flight as committed or rejected. Returns true if more writes are pending. */
  sent(rejected?: { readonly error: unknown }): boolean {
    this.onBlocked?.(false)
    const writes = this.#inFlight
    this.#inFlight = undefined
    if (rejected === undefined) {
      writes?.settle()
      return this.#pending !== undefined
    }
    this.#rejected = rejected
    writes?.fail(rejected.error)
    this.#pending?.fail(rejected.error)
    this.#pending = undefined
    return false
  }
}

export interface JournalStats {
  commits: number
  /** The number of call rows written. Each update of a row counts again. */
  entries: number
  maxBatch: number
}

interface JournalOptions {
  readonly maxInFlight: number
  /** The maximum number of items in one batch. */
  readonly maxBatch: number
  /**
   * Returns a tracker that shows a batch's failures in the worker's log and health. Each batch needs its own,
   * so that the success of another batch does not hide them.
   */
  trackFailures?(): Activity | undefined
  /**
   * True if the runner will claim in this turn of the event loop. The next batch then waits, so that it can
   * share a statement with the claim.
   */
  expectsClaim?(): boolean
  /**
   * SQLite: True if other items are running, and may add their writes very soon. The next batch then waits
   * for a moment, so that it includes them.
   */
  expectsWrites?(): boolean
  /**
   * Returns the claim in flight, if the runner will claim again right after it. Writes that only complete
   * items then wait, so that they can share a statement with that next claim.
   */
  claimInFlight?(): Promise<unknown> | undefined
  /** PostgreSQL: is called for each batch that only completes items. */
  planHandOver?(batch: readonly Author[]): PlannedHandOver | undefined
}

export interface PlannedHandOver extends HandOver {
  /** Is called once, with the `result`, or with undefined if the statement has failed or got no reply. */
  ended(result: string | null | undefined): void
}

interface Carried {
  readonly claim: CarriedClaim
  /** Resolves with the rows that the claim has returned, or with undefined if the claim has not run. */
  readonly rows: Deferred<readonly object[] | undefined>
}

/**
 * Sending a batch costs about as much as running five short jobs. To save a batch, writes that only complete
 * items wait up to this long for the next claim, and share its statement.
 */
const CLAIM_WAIT_MS = 50
const RETRY = { initialDelayMs: 20, maxDelayMs: 1_000 }
/**
 * An open transaction of the application may lock an item's row for a while, although the worker is healthy.
 * The wait therefore is reported as a failure only after this many attempts, which take about ten seconds.
 */
const LOCKED_ATTEMPTS_MAX = 15

interface Sent {
  readonly writer: JournalWriter
  readonly writes: PendingWrites
  readonly preconditions: readonly Precondition[]
}

/** The item was not started, because an item with the same id already exists. */
export class AlreadyStarted extends Error {}

/**
 * The item was claimed again since this run loaded it, or the store has lost one of its preconditions. The
 * item must therefore be loaded again.
 */
export class AheadOfStore extends Error {
  override readonly message = 'the store does not have the latest writes of this work'
}

/** The lease expired before the store replied, so the outcome of the write is unknown. */
export class WriteOutcomeUnknown extends Error {}

export class Journal {
  readonly stats: JournalStats = { commits: 0, entries: 0, maxBatch: 0 }
  readonly #store: Store
  readonly #options: JournalOptions
  /** Returns false if the lease has expired. Retrying a write is then useless. */
  readonly #isHeld: (guard: Guard) => boolean
  readonly #waiting = new Set<JournalWriter>()
  /** Each promise resolves when its batch has ended. */
  readonly #inFlight = new Set<Promise<void>>()
  /** The number of items that are being retried alone. */
  #alone = 0
  readonly #afterLock = new PrioritySemaphore(1)
  #scheduled = false
  #awaitedClaim: Promise<unknown> | undefined
  #idle: (() => void)[] = []

  constructor(store: Store, isHeld: (guard: Guard) => boolean, options: JournalOptions) {
    this.#store = store
    this.#isHeld = isHeld
    this.#options = options
  }

  writer(author: Author): JournalWriter {
    return new JournalWriter(author, (writer) => {
      this.#waiting.add(writer)
      this.#schedule()
    })
  }

  /** Resolves when nothing is waiting or in flight. */
  async drained(): Promise<void> {
    if (this.#isIdle) return
    await new Promise<void>((resolve) => this.#idle.push(resolve))
  }

  /**
   * Resolves when each batch in flight has either finished or been split up to retry its items separately.
   */
  async answered(): Promise<void> {
    if (this.#inFlight.size > 0) await Promise.all(this.#inFlight)
  }

  /**
   * Sends the waiting writes now, with the claim in the same statement if they only complete items. Returns
   * the claim's rows, or undefined if it has not run.
   * @throws if the store did not respond, in which case the claim may have committed
   */
  carry(claim: CarriedClaim): Promise<readonly object[] | undefined> {
    const batch = this.#takeBatch()
    const rows = deferred<readonly object[] | undefined>()
    // A batch with additional statements needs a transaction. The claim is not included in that case, because
    // it would hold the advisory locks on its kinds' limits for several round trips. Nor is it included in a
    // batch that does more than complete items, because each combination would be another prepared statement.
    const canCarry = batch.length > 0 && batch.every(onlyCompletes)
    this.#send(batch, canCarry ? { claim, rows } : undefined)
    if (!canCarry) rows.resolve(undefined)
    return rows.promise
  }

  /**
   * Sends the waiting writes now, and then waits like `answered`.
   */
  flush(): Promise<void> {
    this.#send(this.#takeBatch(), undefined)
    return this.answered()
  }

  get #isIdle(): boolean {
    return this.#inFlight.size + this.#alone + this.#waiting.size === 0
  }

  #schedule(): void {
    if (this.#scheduled || this.#inFlight.size >= this.#options.maxInFlight) return
    this.#scheduled = true
    this.#afterTurn(() => {
      if (this.#waitForClaim()) return
      if (!this.#options.expectsClaim?.()) return this.#sendScheduled()
      // On SQLite, a claim cannot share a statement with the batch. The batch still waits for the claim, so
      // that it can include the writes of the newly claimed items.
      setImmediate(() => (this.#store.dialect.singleWriter && this.#waitForClaim()) || this.#sendScheduled())
    })
  }

  /**
   * If all waiting writes only complete items, and a claim is in flight, delays them until that claim has
   * ended. Returns whether it did.
   */
  #waitForClaim(): boolean {
    const claim = this.#options.claimInFlight?.()
    if (claim === undefined || ![...this.#waiting].every((writer) => writer.isCompleting)) return false
    this.#sendAfter(claim)
    return true
  }

  #afterTurn(callback: () => void): void {
    afterTurn(callback, () => this.#options.expectsWrites?.() === true)
  }

  #sendScheduled(): void {
    this.#scheduled = false
    this.#send(this.#takeBatch(), undefined)
  }

  /**
   * Holds back the waiting writes while `claim` is in flight, but for at most `CLAIM_WAIT_MS`. If any write
   * other than a completion arrives meanwhile, it triggers a batch that includes the waiting writes.
   */
  #sendAfter(claim: Promise<unknown>): void {
    this.#scheduled = false
    if (this.#awaitedClaim === claim) return
    this.#awaitedClaim = claim
    const late = setInterval(() => this.#send(this.#takeBatch(), undefined), CLAIM_WAIT_MS)
    void claim.then(() => {
      clearInterval(late)
      this.#schedule()
    })
  }

  #takeBatch(): Sent[] {
    const batch: Sent[] = []
    if (this.#inFlight.size >= this.#options.maxInFlight) return batch
    for (const writer of this.#waiting) {
      if (batch.length >= this.#options.maxBatch) break
      // If the writer still has writes in flight, `#end` schedules it again.
      this.#waiting.delete(writer)
      const writes = writer.send()
      if (writes !== undefined)
        batch.push({ writer, writes, preconditions: writes.start === undefined ? writer.preconditions : [] })
    }
    return batch
  }

  #send(batch: readonly Sent[], carried: Carried | undefined): void {
    if (batch.length === 0) {
      if (this.#isIdle) for (const done of this.#idle.splice(0)) done()
      return
    }
    const writing: Promise<void> = asBackgroundWork(() => this.#write(batch, { carried })).finally(() => {
      carried?.rows.resolve(undefined)
      this.#inFlight.delete(writing)
      this.#schedule()
    })
    this.#inFlight.add(writing)
    if (this.#waiting.size > 0) this.#schedule()
  }

  /**
   * Resolves or rejects an item's writes according to the batch's result. If they may have been rejected
   * because of a cancellation, sends them once more, without the part that a cancellation forbids (see
   * `ifCancelled`). If they are rejected again, the cause was not a cancellation, and the rejection is final.
   */
  #settle(sent: Sent, result: BatchResult, failures: number): void {
    const { writer, writes } = sent
    const refusal = refusalOf(sent, result, failures > 0)
    writer.serverRun = result.serverRun
    if (refusal instanceof AheadOfStore && writes.ifCancelled !== undefined) {
      writes.ifCancelled()
      writes.ifCancelled = undefined
      this.#writeAlone(sent, failures, false)
    } else this.#end(sent, refusal)
  }

  #end({ writer, writes, preconditions }: Sent, error: unknown): void {
    const rejected = error === undefined ? undefined : { error }
    const last = [...writes.calls.values()].at(-1)
    if (rejected === undefined && last !== undefined) writer.wrote(last, preconditions)
    if (writer.sent(rejected)) this.#waiting.add(writer)
  }

  #writeAlone(sent: Sent, failures: number, isLocked: boolean): void {
    this.#alone += 1
    void this.#write([sent], { alone: { failures, isLocked } }).finally(() => {
      this.#alone -= 1
      this.#schedule()
    })
  }

  /**
   * Commits a batch, and retries until each of its writes is durable or rejected. `alone` is set if one item
   * is retried by itself. Its `failures` counts the earlier attempts whose outcome is unknown.
   */
  async #write(
    given: readonly Sent[],
    { alone, carried }: { alone?: { failures: number; isLocked: boolean }; carried?: Carried | undefined },
  ): Promise<void> {
    const { clock } = this.#store
    let batch = given
    let failing: Activity | undefined
    let handOver = this.#planHandOver(batch, alone)
    let mode: BatchMode = { ...SHARED_BATCH, claim: carried?.claim, handOver }
    for (let failures = alone?.failures ?? 0, attempt = 1; ; attempt++) {
      batch = this.#endStaleWrites(batch, failures)
      if (batch.length === 0) break
      try {
        await failpoint('work.journal.before')
        const result = await (alone?.isLocked
          ? this.#commitAfterLock(batch, attempt)
          : this.#commit(batch, mode))
        await failpoint('work.journal.after')
        for (const sent of batch) this.#settle(sent, result, failures)
        carried?.rows.resolve(result.claimed)
        handOver?.ended(result.successors)
        failing?.succeeded()
        return
      } catch (error) {
        handOver?.ended(undefined)
        handOver = undefined
        for (const { writes } of batch) writes.newCalls.clear() // their rows may exist
        const isLocked = isHoldfastError(error, 'LOCK_TIMEOUT')
        if (alone === undefined && (isLocked || isDefiniteFailure(error))) {
          for (const sent of batch) this.#writeAlone(sent, failures, isLocked)
          break
        }
        carried?.rows.reject(error)
        mode = SHARED_BATCH
        if (isRejection(error)) {
          this.#end(batch[0] as Sent, error) // the batch has only this item by now
          break
        }
        failures += Number(mayHaveCommitted(error))
        failing ??= this.#trackerFor(attempt, isLocked)
        failing?.failed(error, { items: batch.length })
        await clock.sleep(backoffMs(attempt, RETRY, clock))
      }
    }
    handOver?.ended(null) // the lease has expired, so nothing was sent
    failing?.ended()
  }

  #planHandOver(batch: readonly Sent[], alone: object | undefined): PlannedHandOver | undefined {
    if (alone || !this.#store.dialect.writableCte || !batch.every(onlyCompletes)) return undefined
    return this.#options.planHandOver?.(batch.map(({ writer }) => writer.author))
  }

  #trackerFor(attempt: number, isLocked: boolean): Activity | undefined {
    return isLocked && attempt <= LOCKED_ATTEMPTS_MAX ? undefined : this.#options.trackFailures?.()
  }

  /** Rejects the writes whose lease is no longer held, and returns the remaining writes. */
  #endStaleWrites(batch: readonly Sent[], failures: number): readonly Sent[] {
    for (const sent of batch)
      if (!this.#isHeld(sent.writer.author.guard))
        this.#end(sent, failures > 0 ? new WriteOutcomeUnknown() : staleEpochError(sent.writer.author))
    return batch.filter(({ writer }) => this.#isHeld(writer.author.guard))
  }

  /**
   * Retries an item whose batch has timed out on a row lock. Only one such retry runs at a time. An item's
   * first retry has priority over repeated retries, because most items of the batch were not locked and will
   * commit immediately.
   */
  async #commitAfterLock(batch: readonly Sent[], attempt: number): Promise<BatchResult> {
    const leave = await this.#afterLock.enter(undefined, { urgent: attempt === 1 })
    try {
      return await this.#commit(batch, {
        urgent: false,
        lockTimeoutMs: this.#afterLock.waiting > 0 ? 5 : SHARED_BATCH.lockTimeoutMs,
      })
    } catch (error) {
      if (isHoldfastError(error, 'LOCK_TIMEOUT')) batch[0]?.writer.onBlocked?.(true)
      throw error
    } finally {
      leave()
    }
  }

  async #commit(batch: readonly Sent[], mode: BatchMode): Promise<BatchResult> {
    const written = batch.map(writesOf)
    const { stats } = this
    stats.commits += 1
    stats.entries += written.reduce((sum, { calls }) => sum + calls.length, 0)
    stats.maxBatch = Math.max(stats.maxBatch, batch.length)
    const withStatements = batch.filter(({ writes }) => writes.statements.length > 0)
    if (withStatements.length === 0) return commitBatch(this.#store, written, mode)
    return this.#store.transaction(
      async (tx) => {
        const result = await writeBatch(tx, written, mode)
        const accepted = withStatements
          .filter((sent) => refusalOf(sent, result, false) === undefined)
          .map(({ writes }) => writes)
        // The statements of one item run in order, while those of different items share round trips.
        await Promise.all(
          accepted.map(async ({ statements }) => {
            for (const work of statements) await work(tx)
          }),
        )
        return result
      },
      { isolation: 'read-committed', urgent: mode.urgent, isPipelined: true },
    )
  }
}

function onlyCompletes(sent: Sent): boolean {
  return sent.writes.calls.size + sent.writes.statements.length === 0 && isOnlyCompletion(writesOf(sent))
}

function writesOf({ writer: { author }, writes, preconditions }: Sent): WorkWrites {
  return {
    ...author,
    preconditions,
    isDecisive: writes.ifCancelled !== undefined,
    start: writes.start,
    change: writes.change,
    newCalls: writes.newCalls,
    calls: [...writes.calls.values()],
  }
}

/**
 * Returns an error if the batch skipped this item's writes. If a resent batch finds the lease lost, the
 * outcome is unknown, because an earlier attempt might have committed.
 */
function refusalOf(
  { writer: { author }, writes }: Sent,
  result: BatchResult,
  isRepeated: boolean,
): Error | undefined {
  if (!result.holds(author.guard)) return isRepeated ? new WriteOutcomeUnknown() : staleEpochError(author)
  if (result.ahead.has(author.incarnation)) return new AheadOfStore()
  if (writes.start !== undefined && !result.started.has(author.incarnation)) return new AlreadyStarted()
  return undefined
}

export function staleEpochError({ id, guard }: Pick<Author, 'id' | 'guard'>): HoldfastError<'STALE_EPOCH'> {
  return new HoldfastError('STALE_EPOCH', {
    subject: `"${id}" under the lease ${guard.owner}`,
    presented: guard.epoch,
    current: undefined,
  })
}

/** These error codes prove that the batch failed. Any other error is treated as a missing reply. */
const DEFINITE_FAILURES: ReadonlySet<string> = new Set([
  'CONSTRAINT_VIOLATED',
  'STATEMENT_FAILED',
  'PAYLOAD_INVALID',
  'CONFIG_INVALID',
  'UNSUPPORTED',
])

function isDefiniteFailure(error: unknown): boolean {
  const { code } = error as { code?: string }
  return code !== undefined && DEFINITE_FAILURES.has(code)
}

/**
 * Returns false for a lock timeout and for a store that an operator has sealed against writes. Both errors
 * are retried like a missing reply, but they prove that the batch has not committed.
 */
function mayHaveCommitted(error: unknown): boolean {
  return !isHoldfastError(error, 'LOCK_TIMEOUT') && !isSealedError(error)
}

/** Matches errors for invalid data (SQLSTATE 22) and exceeded limits (54). Other errors may be temporary. */
const NEVER_STORED = /^(22|54|SQLITE_(TOOBIG|MISMATCH|RANGE))/

/** True if the error is caused by the batch itself, so that no retry can succeed. */
function isRejection(error: unknown): boolean {
  if (!isHoldfastError(error, 'STATEMENT_FAILED')) return isDefiniteFailure(error)
  return NEVER_STORED.test(error.details.sqlState ?? '22')
}
