import * as v from 'valibot'
import { checkArguments, isName } from '../core/validation/arguments.ts'
import { durationMs, type EntriesOf, resolveOptions, storedName } from '../core/validation/option-schemas.ts'
import type { AnySaga, StepOptions } from '../work/definition/definition.ts'
import { CallSchema } from '../work/replay/perform.ts'
import { isCron } from '../work/schedules/ticks.ts'
import { type Internals, WORK, type WorkDefinition } from './internals.ts'
import { mayBeScheduled, type SagaDefinition, type SagaOptions, SagaSchema } from './work-definition.ts'

export interface CronOptions
  extends Pick<StepOptions<undefined, void>, 'retry' | 'timeoutMs'>,
    Pick<SagaOptions<Date>, 'retentionMs' | 'failureRetentionMs'> {
  /** An IANA time zone, such as `Europe/Berlin`. Default: UTC. */
  readonly timezone?: string
}

const CronSchema = v.object({
  ...v.pick(SagaSchema, ['retentionMs', 'failureRetentionMs']).entries,
  timezone: v.optional(storedName(100)),
  retry: CallSchema.entries.retry,
  timeoutMs: v.optional(durationMs()),
} satisfies EntriesOf<CronOptions>)

/** A schedule runs a transaction, or starts a job or a saga whose input is the tick. */
export type CronWork<Tx> = ((tx: Tx, tick: Date) => unknown) | SagaDefinition<Tx, Date, unknown, never>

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
      (given?.owner === owner && given.saga !== undefined) ||
      'the work must be a function or a saga of the same hf',
  )
  const { retentionMs, failureRetentionMs } = resolveOptions(subject, CronSchema, options)
  const { timezone, retentionMs: _, failureRetentionMs: __, ...step } = options
  checkArguments(
    subject,
    given === undefined ||
      (step.retry ?? step.timeoutMs) === undefined ||
      'set retry and timeoutMs on the steps of the saga',
    given === undefined || (retentionMs ?? failureRetentionMs) === undefined || 'set retentionMs on the saga',
    given?.saga === undefined || mayBeScheduled(given.saga),
    isCron(cron, timezone),
  )
  const run = work as (tx: unknown, tick: Date) => unknown
  const saga: AnySaga = given?.saga ?? {
    name,
    kind: 'saga',
    isSchedule: true,
    options: { retentionMs, failureRetentionMs },
    isLimited: false,
    code: (s, tick: Date) => s.transaction('run', async (tx) => void (await run(tx, tick)), step),
  }
  return {
    [WORK]: { owner, saga, schedule: { name, cron, timezone, saga, isFunction: given === undefined } },
  }
}
