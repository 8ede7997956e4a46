import * as v from 'valibot'
import { checkArguments, isName } from '../core/validation/arguments.ts'
import { durationMs, type EntriesOf, resolveOptions, storedName } from '../core/validation/option-schemas.ts'
import type { RetryPolicy } from '../work/attempts/retry-policy.ts'
import type { ResolvedDefinition } from '../work/definition/definition.ts'
import { CallSchema } from '../work/replay/perform.ts'
import { isCron } from '../work/schedules/ticks.ts'
import { type Internals, WORK, type WorkDefinition } from './internals.ts'
import type { JobDefinition } from './job.ts'
import type { SagaDefinition } from './saga.ts'
import { mayBeScheduled, WorkSchema } from './work-definition.ts'

export interface CronOptions {
  /**
   * How the function is retried if it throws. Later ticks wait for these retries. If the work is a job, set
   * this on the job instead. Default: 5 attempts, with delays from 200 ms to 30 s.
   */
  readonly retry?: RetryPolicy
  /**
   * The timeout of each attempt of the function. After it, the transaction rolls back and is retried.
   * Default 60,000.
   */
  readonly timeoutMs?: number
  /**
   * A finished run of the function is deleted after this time. Pass `false` to keep the runs forever.
   * Default: 30 days.
   */
  readonly retentionMs?: number | false
  /**
   * How long a failed run is kept, so that an operator can still see and retry it. Default: 30 days, or
   * `retentionMs` if that is longer.
   */
  readonly failureRetentionMs?: number | false
  /**
   * The IANA time zone in which the cron expression is read, such as `Europe/Berlin`. Default: UTC.
   *
   * When daylight saving time begins or ends, a fixed time, such as each one in `30 2,14 * * *`, still runs
   * once. If the clock skips it, it runs right after the jump, and several skipped times share that run. An
   * expression with `*` in its minutes or hours follows real time, so it also runs in the repeated hour.
   */
  readonly timezone?: string
}

const CronSchema = v.object({
  ...v.pick(WorkSchema, ['retentionMs', 'failureRetentionMs']).entries,
  timezone: v.optional(storedName(100)),
  retry: CallSchema.entries.retry,
  timeoutMs: v.optional(durationMs()),
} satisfies EntriesOf<CronOptions>)

/** A schedule runs a transaction, or starts a definition, such as a job, with the tick as its input. */
export type CronWork<Tx> =
  ((tx: Tx, tick: Date) => unknown) | JobDefinition<Tx, Date, unknown> | SagaDefinition<Tx, Date, unknown>

export function defineCron<Tx>(
  owner: Internals,
  name: string,
  cron: string,
  work: CronWork<Tx>,
  options: CronOptions = {},
): WorkDefinition {
  const subject = 'hf.cron'
  const given = typeof work === 'function' ? undefined : work?.[WORK]
  checkArguments(
    subject,
    isName('the name', name, 100),
    typeof work === 'function' ||
      (given?.owner === owner && given.definition !== undefined) ||
      'the work must be a function, or a job or other definition of the same hf',
  )
  const { retentionMs, failureRetentionMs } = resolveOptions(subject, CronSchema, options)
  const type = given?.definition?.kind
  const { timezone, retentionMs: _, failureRetentionMs: __, ...step } = options
  checkArguments(
    subject,
    given === undefined ||
      (step.retry ?? step.timeoutMs) === undefined ||
      `set retry and timeoutMs on ${type === 'job' ? 'the job' : 'the steps of the saga'}`,
    given === undefined ||
      (retentionMs ?? failureRetentionMs) === undefined ||
      `set retentionMs on the ${type}`,
    given?.definition === undefined || mayBeScheduled(given.definition),
    isCron(cron, timezone),
  )
  const run = work as (tx: unknown, tick: Date) => unknown
  const definition: ResolvedDefinition = given?.definition ?? {
    name,
    kind: 'schedule',
    options: { retentionMs, failureRetentionMs },
    isLimited: false,
    code: (s, tick: Date) => s.transaction('run', async (tx) => void (await run(tx, tick)), step),
  }
  return {
    [WORK]: {
      owner,
      definition,
      schedule: { name, cron, timezone, definition, isFunction: given === undefined },
    },
  }
}
