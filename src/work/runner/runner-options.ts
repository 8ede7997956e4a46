import * as v from 'valibot'
import type { Log } from '../../core/diagnostics/log.ts'
import { count, durationMs, type EntriesOf, flag } from '../../core/validation/option-schemas.ts'
import type { Store } from '../../store/store.ts'
import type { ResolvedDefinition } from '../definition/definition.ts'
import type { DeclaredSchedule } from '../schedules/declared-schedules.ts'

/** The options of `hf.worker` that concern its work items. They do not affect its consumers. */
export interface WorkRunnerOptions {
  /**
   * How many jobs and other work items this worker runs at the same time, of all kinds together. Items that
   * are waiting for a retry or a timer do not count, and neither do consumers, which have their own limits.
   * Runs of `hf.cron` start even if the limit is reached. One slot stays free for each idle kind, up to a
   * tenth of the slots. Default: no common limit, so that only the `concurrencyPerWorker` of each kind
   * applies.
   */
  readonly concurrency?: number | undefined
  /**
   * How often the worker looks for jobs and other work items that another process has started. Default 200.
   * If the database's notifications are working, an idle worker waits five times as long, up to 900 ms.
   */
  readonly pollIntervalMs?: number | undefined
  /**
   * Work that waits for longer than this, for example for a retry, leaves the worker's memory. Any worker can
   * resume it. Unless this is 0, a saga with 100 calls or more stays longer while it waits for children. Default 500.
   */
  readonly parkDelayMs?: number | undefined
  /**
   * After a timeout or a cancellation has aborted an attempt's `signal`, the worker waits this long for the
   * function to end. After that, the worker moves on, so a retry can start while the function is still
   * running. Default 5,000.
   */
  readonly abandonTimeoutMs?: number | undefined
  /**
   * Interrupts work as a crash would, so that your tests show what it would repeat or skip. A job runs again
   * after each of its first 100 transactions, and once after it returns. These runs do not count as attempts.
   * A saga is replayed after each step, and becomes stuck if it is not deterministic. Default false.
   */
  readonly alwaysReplay?: boolean | undefined
}

export const WorkRunnerSchema = v.object({
  concurrency: v.optional(count(1, 100_000)),
  pollIntervalMs: v.optional(durationMs(), 200),
  parkDelayMs: v.optional(durationMs({ min: 0 }), 500),
  abandonTimeoutMs: v.optional(durationMs({ min: 0 }), 5_000),
  alwaysReplay: v.optional(flag, false),
} satisfies EntriesOf<WorkRunnerOptions>)

export interface ResolvedRunner extends v.InferOutput<typeof WorkRunnerSchema> {
  /** The kinds that this runner executes, with unique names. It ignores items with other names. */
  readonly definitions: readonly ResolvedDefinition[]
  /** The schedules that the code declares. One run starts per tick, even if there are many runners. */
  readonly schedules: readonly DeclaredSchedule[]
  /** The runner's label in `holdfast status`. Default: the host name and the process id. */
  readonly owner?: string | undefined
  /**
   * The duration of the runner's lease. If it crashes, others resume its items within `ttlMs` + 1 s +
   * `pollIntervalMs`. Default 10,000.
   */
  readonly ttlMs?: number | undefined
  /** True if the runner belongs to a call of `drain`. It then does not listen for notifications. */
  readonly isDrain?: boolean
  readonly log: Log
}

/** True if the runner may claim jobs of this kind before it has slots for them. See claim/prefetched.ts. */
export function mayPrefetch(store: Store, runner: ResolvedRunner, definition: ResolvedDefinition): boolean {
  return (
    store.dialect.writableCte &&
    definition.kind === 'job' &&
    !definition.isLimited &&
    !('isBatch' in definition.code) &&
    definition.options.debounce === undefined &&
    !runner.alwaysReplay &&
    !runner.schedules.some((schedule) => schedule.definition.name === definition.name)
  )
}
