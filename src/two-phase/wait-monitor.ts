/**
 * Finds out why the attempts of one coordinator are slow, and resolves two kinds of wait that no single database can
 * resolve: a deadlock across databases, and a wait for a prepared branch whose coordinator has crashed.
 *
 * An attempt that finishes within the interval costs only a timer. Slower attempts share one check per interval. The
 * interval is short just after a deadlock, because the same rows are likely to cause the next one, and then grows
 * again. So transactions that only queue for a busy row are rarely checked.
 */
import { asBackgroundWork } from '../core/diagnostics/channels.ts'
import type { Log } from '../core/diagnostics/log.ts'
import { isHoldfastError } from '../core/errors/errors.ts'
import { type Alarm, after } from '../core/time/timer.ts'
import type { Store } from '../store/store.ts'
import { findVictims, lastingWaits } from './deadlocks.ts'
import { cancelLockWait, type LockWait, readLockWaits } from './lock-waits.ts'

const MIN_INTERVAL_MS = 20
const MAX_INTERVAL_MS = 500
/** The interval between checks is this share of the time since the last deadlock, within the limits above. */
const INTERVAL_SHARE = 0.1

const RECOVERY_INTERVAL_MS = 1_000

export interface WatchedAttempt {
  readonly label: string
  readonly stores: readonly Store[]
  /** Makes the attempt fail with DEADLOCK. `cancelWaits` interrupts its blocked statements, and never rejects. */
  failAsVictim(cancelWaits: () => Promise<unknown>): Promise<void>
}

interface MonitorOptions {
  readonly logStore: Store
  readonly participants: readonly Store[]
  readonly log: Log
  /** Recovers abandoned branches. Calls `beforeAbort` if it may have to write an abort decision to the log. */
  recoverAbandoned(beforeAbort: () => void): Promise<void>
}

export class WaitMonitor {
  readonly #options: MonitorOptions
  /** Includes the databases that the watched attempts do not use, because a cycle can lead through them. */
  readonly #stores: readonly Store[]
  readonly #attempts = new Map<string, WatchedAttempt>()
  #checking: Promise<void> | undefined
  #recovering: Promise<void> | undefined
  #recoveryNeedsLog = false
  #checkedAtMs = Number.NEGATIVE_INFINITY
  #recoveredAtMs = Number.NEGATIVE_INFINITY
  #deadlockAtMs = Number.NEGATIVE_INFINITY
  #hasWarned = false

  constructor(options: MonitorOptions) {
    this.#options = options
    this.#stores = [...new Set([options.logStore, ...options.participants])].filter(isPostgres)
  }

  /**
   * Watches the attempt until the returned alarm is cancelled. Checks at least once before `timeoutMs` has
   * passed.
   */
  watch(attempt: WatchedAttempt, timeoutMs: number): Alarm {
    const { clock } = this.#options.logStore
    const tick = (): void => {
      alarm = after(clock, this.#intervalMs(), tick)
      this.#checkIfDue()
    }
    let alarm = after(clock, Math.min(this.#intervalMs(), timeoutMs / 2), tick)
    this.#attempts.set(attempt.label, attempt)
    return {
      cancel: () => {
        alarm.cancel()
        this.#attempts.delete(attempt.label)
      },
    }
  }

  /** Waits for the running check and recovery, which can outlast the call that has caused them. */
  async settled(): Promise<void> {
    await this.#checking
    await this.#recovering
  }

  #nowMs(): number {
    return this.#options.logStore.clock.monotonic()
  }

  #intervalMs(): number {
    const calmMs = this.#nowMs() - this.#deadlockAtMs
    return Math.min(MAX_INTERVAL_MS, Math.max(MIN_INTERVAL_MS, Math.floor(calmMs * INTERVAL_SHARE)))
  }

  #checkIfDue(): void {
    if (this.#checking !== undefined || this.#nowMs() - this.#checkedAtMs < this.#intervalMs()) return
    this.#checkedAtMs = this.#nowMs()
    this.#checking = asBackgroundWork(() => this.#check()).finally(() => {
      this.#checking = undefined
    })
  }

  async #check(): Promise<void> {
    const waits = await readLockWaits(this.#stores, this.#report)
    if (waits.some(({ holder }) => holder.isPrepared)) {
      await this.#freeLogForRecovery(waits)
      this.#recoverIfDue()
    }
    const suspects = findVictims(waits)
    if (suspects.length > 0) this.#deadlockAtMs = this.#nowMs()
    if (!suspects.some((label) => this.#attempts.has(label))) return
    const victims = findVictims(lastingWaits(waits, await readLockWaits(this.#stores, this.#report)))
    await Promise.all(victims.flatMap((label) => this.#attempts.get(label) ?? []).map(this.#abort))
  }

  readonly #abort = (attempt: WatchedAttempt): Promise<void> => {
    const cancelIn = (store: Store) => cancelLockWait(store, attempt.label).catch(this.#report)
    return attempt.failAsVictim(() => Promise.all(attempt.stores.filter(isPostgres).map(cancelIn)))
  }

  #recoverIfDue(): void {
    if (this.#recovering !== undefined || this.#nowMs() - this.#recoveredAtMs < RECOVERY_INTERVAL_MS) return
    this.#recoveredAtMs = this.#nowMs()
    const { log, recoverAbandoned } = this.#options
    const beforeAbort = (): void => {
      this.#recoveryNeedsLog = true
    }
    this.#recovering = recoverAbandoned(beforeAbort)
      .catch((error: unknown) => log.warn('could not recover two-phase transactions', { error }))
      .finally(() => {
        this.#recovering = undefined
        this.#recoveryNeedsLog = false
      })
  }

  /**
   * An SQLite log has one writer. If that writer waits for an undecided branch, recovery cannot store the decision
   * that would end the wait. This is a deadlock too, so the attempt is retried.
   */
  async #freeLogForRecovery(waits: readonly LockWait[]): Promise<void> {
    const { logStore } = this.#options
    if (!this.#recoveryNeedsLog || !logStore.dialect.singleWriter) return
    const waiting = new Set(waits.map(({ waiter }) => waiter.label))
    const writers = [...this.#attempts.values()].filter(
      ({ label, stores }) => waiting.has(label) && stores.includes(logStore),
    )
    await Promise.all(writers.map(this.#abort))
  }

  /** Warns once if a database rejects a statement. An outage is reported by the calls that it affects. */
  readonly #report = (error: unknown): void => {
    if (this.#hasWarned || !isHoldfastError(error, 'STATEMENT_FAILED')) return
    this.#hasWarned = true
    this.#options.log.warn(
      'cannot read or cancel lock waits, so a deadlock across databases may last until its timeout',
      { error },
    )
  }
}

function isPostgres({ dialect }: Store): boolean {
  return dialect.name === 'postgres'
}
