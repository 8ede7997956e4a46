import * as v from 'valibot'
import {
  abortSignal,
  durationMs,
  type EntriesOf,
  resolveOptions,
  storedName,
} from '../core/validation/option-schemas.ts'
import { RelayOptions } from '../messaging/outbox/relay/relay-options.ts'
import { StoreQueueOptions } from '../messaging/queue/store-queue.ts'
import { leaseTtlMs } from '../primitives/lease/acquire.ts'
import { OWNER_LABEL_MAX } from '../primitives/lease/owner.ts'
import { type WorkRunnerOptions, WorkRunnerSchema } from '../work/runner/runner-options.ts'
import type { DefinedWork } from './internals.ts'

export interface WorkerOptions extends WorkRunnerOptions {
  /** The worker's label in `holdfast status`. It need not be unique. Default: host and process id. */
  readonly owner?: string | undefined
  /**
   * The duration of this worker's leases. If its process is killed, other workers take over after this time.
   * Default: 5,000 for the relay to a broker, otherwise 10,000.
   */
  readonly ttlMs?: number | undefined
  /**
   * Tunes the relay, which sends committed events to the broker. The queue in the database needs none.
   * Default: see `RelayOptions`.
   */
  readonly relay?: RelayOptions | undefined
  /** Tunes the queue in the database, for example its `partitions`. Default: see `StoreQueueOptions`. */
  readonly queue?: StoreQueueOptions | undefined
}

export interface WorkerDrainOptions {
  /** The time limit for finding no more due work. Default 30,000. */
  readonly timeoutMs?: number | undefined
  /**
   * Only with a broker, which counts as empty after no event has arrived for this long.
   * Default 500.
   */
  readonly idleMs?: number | undefined
  /** Ends the drain early. Default: none. */
  readonly signal?: AbortSignal | undefined
}

export const WorkerSchema = v.object({
  owner: v.optional(storedName(OWNER_LABEL_MAX)),
  ttlMs: v.optional(leaseTtlMs),
  relay: v.optional(RelayOptions, {}),
  queue: v.optional(StoreQueueOptions, {}),
  ...WorkRunnerSchema.entries,
} satisfies EntriesOf<WorkerOptions>)

export const DrainOptions = v.object({
  timeoutMs: v.optional(durationMs(), 30_000),
  idleMs: v.optional(durationMs({ min: 0 }), 500),
  signal: v.optional(abortSignal),
} satisfies EntriesOf<WorkerDrainOptions>)

/** @throws CONFIG_INVALID with all problems */
export function resolveWorkerOptions(all: readonly DefinedWork[], given?: WorkerOptions) {
  const { owner, ttlMs, relay, queue, ...tuning } = resolveOptions('hf.worker', WorkerSchema, given)
  const runner = {
    ...tuning,
    owner,
    ttlMs,
    definitions: [...new Set(all.flatMap(({ definition }) => definition ?? []))],
    schedules: all.flatMap(({ schedule }) => schedule ?? []),
  }
  return { owner, ttlMs, relay, queue, runner }
}

export type ResolvedWorkerOptions = ReturnType<typeof resolveWorkerOptions>
