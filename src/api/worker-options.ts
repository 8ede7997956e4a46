import * as v from 'valibot'
import {
  abortSignal,
  durationMs,
  type EntriesOf,
  resolveOptions,
  storedName,
} from '../core/validation/option-schemas.ts'
import { RelayOptions } from '../messaging/outbox/relay/relay-options.ts'
import { QueueOptions } from '../messaging/queue/store-queue.ts'
import { leaseTtlMs } from '../primitives/lease/acquire.ts'
import { OWNER_LABEL_MAX } from '../primitives/lease/owner.ts'
import { type WorkRunnerOptions, WorkRunnerSchema } from '../work/runner/runner-options.ts'
import type { DefinedWork } from './internals.ts'

export interface WorkerOptions extends WorkRunnerOptions {
  /** The worker's label in `holdfast status`. It need not be unique. Default: host and process id. */
  readonly owner?: string | undefined
  /**
   * The duration of the leases with which this worker holds its work. It renews them in the background. If
   * its process is killed, paused or blocked for this long, other workers take over and run that work again.
   * Default: 5,000 for sending events to a broker, otherwise 10,000.
   */
  readonly ttlMs?: number | undefined
  /**
   * Tunes the relay, which sends committed events to the broker. The queue in the database needs none.
   * Default: see `RelayOptions`.
   */
  readonly relay?: RelayOptions | undefined
  /** Tunes the queue in the database, for example its `partitions`. Default: see `QueueOptions`. */
  readonly queue?: QueueOptions | undefined
}

export interface WorkerDrainOptions {
  /** If work is still due after this time, `drain` stops waiting and returns false. Default 30,000. */
  readonly timeoutMs?: number | undefined
  /** If you use a broker, `drain` assumes that it is empty when no event has arrived for this long. Default 500. */
  readonly idleMs?: number | undefined
  /** Ends the drain early. Default: none. */
  readonly signal?: AbortSignal | undefined
}

export const WorkerSchema = v.object({
  owner: v.optional(storedName(OWNER_LABEL_MAX)),
  ttlMs: v.optional(leaseTtlMs),
  relay: v.optional(RelayOptions, {}),
  queue: v.optional(QueueOptions, {}),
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
