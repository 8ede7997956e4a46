/**
 * Decides when a runner polls next, and which repairs follow a poll. Uses no clock and no I/O: runner.ts and
 * loader.ts pass the time, do what it has decided, and report back. claim/claim-planner.ts decides what the
 * runner then claims.
 *
 * The runner is in one of three states:
 * - *new*: it has not yet *registered*, that is, listed its kinds of work in the table `work_runner`.
 * - *live*: it has registered under the lease that it holds.
 * - *lapsed*: it has registered under a lease that it has lost. With its next lease, it does the same as a
 *   new runner.
 *
 * A poll can be followed by these repairs:
 * - *sweep*: releases the items that are marked as held, but that no runner has in memory. It is due if the
 *   runner is not live, if another runner's lease has expired, after `sweepSoon`, and every `SWEEP_MS`.
 * - *register*: lists the runner's kinds. It is due if the runner is not live.
 * - *wake*: wakes the items that wait for new code, or whose due time came from a wrong clock. It is due if the runner
 *   is not live, and after the store's clock was set back.
 * - *overdue*: finds items that have timed out while they waited for a limit, and lets them bypass that
 *   limit. It is due every `OVERDUE_MS`, while items are due.
 */
import { WATCH_MS, WATCHED_POLL_MS } from '../../primitives/worker/idle-watch.ts'
import type { PollResult } from '../claim/poll.ts'

const SWEEP_MS = 5_000
const SWEEP_AFTER_OUTAGE_MS = 500
const OVERDUE_MS = 1_000
/**
 * If notifications are working, an idle runner waits this many poll intervals between polls, but less than a
 * second.
 */
const IDLE_POLLS = 5

export interface Repairs {
  readonly sweeps: boolean
  readonly registers: boolean
  readonly wakes: boolean
}

/**
 * How an idle runner learns of new work between its polls: from a shared statement that *watches* the store
 * for all idle loops of the process, from notifications, or not at all.
 */
type Alerts = 'watch' | 'notifications' | 'none'

export class PollPlanner {
  readonly #pollIntervalMs: number
  /** The epoch of the lease under which the runner has listed its kinds. */
  #registeredEpoch: bigint | undefined
  #sweepAtMs = 0
  #overdueAtMs = 0
  #wasClockSetBack = false

  constructor(pollIntervalMs: number) {
    this.#pollIntervalMs = pollIntervalMs
  }

  get isNew(): boolean {
    return this.#registeredEpoch === undefined
  }

  /**
   * True if the runner has registered its kinds under the lease that it holds now, whose epoch is
   * `leaseEpoch`.
   */
  isLive(leaseEpoch: bigint | undefined): boolean {
    return !this.isNew && this.#registeredEpoch === leaseEpoch
  }

  /** True if a sweep was requested, so that the runner must poll even if the store has no new work. */
  get isSweepRequested(): boolean {
    return this.#sweepAtMs === 0
  }

  // --- events ----------------------------------------------------------------------------------------------

  /**
   * Requests a sweep after the next poll. Call it if an item might have left memory without being released.
   */
  sweepSoon(): void {
    this.#sweepAtMs = 0
  }

  /** Call it before the sweep reads anything, so that a `sweepSoon` during the sweep is not lost. */
  sweepBegins(nowMs: number, { isAfterOutage }: { readonly isAfterOutage: boolean }): void {
    this.#sweepAtMs = nowMs + (isAfterOutage ? SWEEP_AFTER_OUTAGE_MS : SWEEP_MS)
  }

  clockWasSetBack(): void {
    this.#wasClockSetBack = true
  }

  /**
   * Records that the runner has registered its kinds and woken their waiting items under this lease. `isLive`
   * then returns true.
   */
  woke(leaseEpoch: bigint): void {
    this.#registeredEpoch = leaseEpoch
    this.#wasClockSetBack = false
  }

  // --- decisions -------------------------------------------------------------------------------------------

  repairsAfter({ isRegistered, hasExpiredRunner }: PollResult, leaseEpoch: bigint, nowMs: number): Repairs {
    const registers = !isRegistered || !this.isLive(leaseEpoch)
    return {
      sweeps: registers || hasExpiredRunner || nowMs >= this.#sweepAtMs,
      registers,
      wakes: registers || this.#wasClockSetBack,
    }
  }

  /**
   * Returns true if the runner must look for overdue items now. The next such search is then due after
   * `OVERDUE_MS`.
   */
  takeOverdueTurn({ due }: PollResult, nowMs: number): boolean {
    if (due.length === 0 || nowMs < this.#overdueAtMs) return false
    this.#overdueAtMs = nowMs + OVERDUE_MS
    return true
  }

  /** Returns how long the runner expects to have nothing to do. */
  idleMs(seen: PollResult | undefined): number {
    const intervalMs = this.#pollIntervalMs
    return Math.max(intervalMs, Math.min(IDLE_POLLS * intervalMs, WATCH_MS, seen?.idleMs ?? 0))
  }

  /**
   * Returns the pause before the next poll. `moreInMs` is the time after which the claim planner wants to
   * look again.
   */
  pauseMs(
    seen: PollResult | undefined,
    {
      alerts,
      idleMs,
      moreInMs,
    }: { readonly alerts: Alerts; readonly idleMs: number; readonly moreInMs: number },
  ): number {
    const quietMs = { watch: Math.min(WATCHED_POLL_MS, seen?.idleMs ?? 0), notifications: idleMs, none: 0 }[
      alerts
    ]
    return Math.min(Math.max(this.#pollIntervalMs, quietMs), moreInMs, seen?.tickInMs ?? Infinity)
  }
}
