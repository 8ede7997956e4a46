import * as v from 'valibot'
import type { Log } from '../../core/diagnostics/log.ts'
import { count, durationMs, type EntriesOf, flag } from '../../core/validation/option-schemas.ts'
import type { AnySaga } from '../definition/definition.ts'
import type { DeclaredSchedule } from '../schedules/declared-schedules.ts'

/** The option `sagas` of `hf.worker`. */
export interface SagaRunnerOptions {
  /**
   * The maximum number of jobs and sagas of all kinds that run concurrently. Waiting ones do not count, and the run of
   * `hf.cron` may exceed it. One slot stays free for each idle kind, up to a tenth. Default: no common limit, and of
   * each kind 10 jobs or 100 sagas. See `concurrencyPerWorker`.
   */
  readonly concurrency?: number | undefined
  /**
   * The interval between two polls for sagas that other processes have started or woken. Default 200. While
   * notifications arrive, an idle runner stretches it fivefold, up to 900.
   */
  readonly pollIntervalMs?: number | undefined
  /**
   * The lease duration. If this runner crashes, other runners resume its sagas within `ttlMs` + 1 s +
   * `pollIntervalMs`. Default: the worker's `ttlMs`, or 10,000.
   */
  readonly ttlMs?: number | undefined
  /** A waiting saga is parked (removed from memory) after this time. Default 500. */
  readonly parkDelayMs?: number | undefined
  /** How long to wait for an aborted step to end. After that, its outcome is unknown. Default 5,000. */
  readonly abandonTimeoutMs?: number | undefined
  /**
   * Interrupts work as a crash would, so that your tests show what it would repeat or skip. A saga is replayed after each call,
   * and becomes stuck if its code is not deterministic. A job runs again after each of its first 100 transactions, and once after
   * its end. That costs no attempt. Default false.
   */
  readonly alwaysReplay?: boolean | undefined
}

export const SagaRunnerSchema = v.object({
  concurrency: v.optional(count(1, 100_000)),
  pollIntervalMs: v.optional(durationMs(), 200),
  ttlMs: v.optional(durationMs({ min: 50 })),
  parkDelayMs: v.optional(durationMs({ min: 0 }), 500),
  abandonTimeoutMs: v.optional(durationMs({ min: 0 }), 5_000),
  alwaysReplay: v.optional(flag, false),
} satisfies EntriesOf<SagaRunnerOptions>)

export interface ResolvedRunner extends v.InferOutput<typeof SagaRunnerSchema> {
  /** The sagas that this runner executes, with unique names. It ignores sagas with other names. */
  readonly sagas: readonly AnySaga[]
  /** Sagas that start on a schedule. One saga starts per scheduled time, even if there are many runners. */
  readonly schedules: readonly DeclaredSchedule[]
  /** The runner's label in `holdfast status`. Default: the host name and the process id. */
  readonly owner?: string | undefined
  /** A drain listens for no notifications. */
  readonly isDrain?: boolean
  readonly log: Log
}
