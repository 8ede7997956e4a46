import * as v from 'valibot'
import { checkArguments, isFunction, isName } from '../core/validation/arguments.ts'
import { count, durationMs, type EntriesOf, resolveOptions } from '../core/validation/option-schemas.ts'
import type { OwnTransaction, TransactionOptions } from '../store/store.ts'
import { isolation } from '../store/transaction/transaction-options.ts'
import type { BatchJobContext } from '../work/definition/job-context.ts'
import type { SignalSchemas } from '../work/definition/message-options.ts'
import { type BatchKind, inBatches } from '../work/job/batch.ts'
import type { Internals } from './internals.ts'
import { ATTEMPT_TIMEOUT_MS, type JobDefinition, type JobOptions, JobSchema } from './job.ts'
import { createDefinition } from './work-definition.ts'

const SHARED = [
  'schema',
  'retry',
  'onFailure',
  'key',
  'subject',
  'uniqueKey',
  'retentionMs',
  'failureRetentionMs',
] as const

/** A batch job has no rates, no limits per key, no order and no `debounce`, because those need each job to be claimed. */
export interface BatchJobOptions<Input, Tx = OwnTransaction, Given = Input>
  extends Pick<JobOptions<Input, Tx, Given>, (typeof SHARED)[number]> {
  /** The maximum number of jobs in one transaction. Default 100. */
  readonly maxBatchSize?: number
  /** How many batches run at the same time, in all workers together. Default: no limit. */
  readonly concurrency?: number
  /** How many batches run at the same time in one worker. Default 4. */
  readonly concurrencyPerWorker?: number
  /** The timeout of each batch's transaction. Default 60,000. */
  readonly timeoutMs?: number
  /** The isolation level of each batch's transaction. Default: that of the database. */
  readonly isolation?: TransactionOptions['isolation']
}

const BatchJobSchema = v.object({
  ...v.pick(JobSchema, [...SHARED, 'concurrency']).entries,
  maxBatchSize: v.optional(count(1, 10_000), 100),
  concurrencyPerWorker: v.optional(count(1, 10_000), 4),
  timeoutMs: v.optional(durationMs(), 60_000),
  isolation: v.optional(isolation),
} satisfies EntriesOf<BatchJobOptions<unknown>>)

export function defineBatchJob<Tx, Input, Given>(
  owner: Internals,
  name: string,
  work: (tx: Tx, inputs: readonly Input[], context: BatchJobContext) => unknown,
  given?: BatchJobOptions<Input, Tx, Given>,
): JobDefinition<Tx, Given, void, never> {
  checkArguments('hf.batchJob', isName('the name', name, 150), isFunction('the work', work))
  const { maxBatchSize, timeoutMs, isolation, retry, onFailure, ...options } = resolveOptions(
    'hf.batchJob',
    BatchJobSchema,
    given,
  )
  const kind = { work: work as BatchKind['work'], maxBatchSize, options: { timeoutMs, isolation } }
  // Each transaction has its own timeout, and an attempt may have several.
  const code = {
    work: inBatches(kind),
    timeoutMs: Math.max(ATTEMPT_TIMEOUT_MS, timeoutMs),
    retry,
    onFailure,
    isBatch: true,
  }
  return createDefinition<Tx, void, SignalSchemas, never>(owner, { name, kind: 'job', code, options })
}
