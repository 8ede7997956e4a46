import * as v from 'valibot'
import { checkArguments, isObject } from '../core/validation/arguments.ts'
import {
  abortSignal,
  durationMs,
  type EntriesOf,
  resolveOptions,
  storedName,
  valueThat,
} from '../core/validation/option-schemas.ts'
import { inboxEntries } from '../messaging/inbox/inbox.ts'
import { type RelayOptions, resolveRelayOptions } from '../messaging/outbox/relay/relay-options.ts'
import { type StoreQueueOptions, storeQueue } from '../messaging/queue/store-queue.ts'
import { leaseTtlMs } from '../primitives/lease/acquire.ts'
import { OWNER_LABEL_MAX } from '../primitives/lease/owner.ts'
import { type SagaRunnerOptions, SagaRunnerSchema } from '../workflows/saga/runner/runner-options.ts'
import { stepRetentionMs } from './barriers.ts'
import type { DefinedWork, Internals } from './internals.ts'

type SetByWorker = 'broker' | 'autostart' | 'log' | 'signal' | 'owner' | 'sagas' | 'recurring' | 'source'

export interface WorkerOptions {
  /** The worker's label in `holdfast status`. It need not be unique. Default: host and process id. */
  readonly owner?: string | undefined
  /**
   * The duration of this worker's leases. If its process is killed, other workers take over after this time.
   * Default: 5,000 for the relay, 10,000 for consumers and sagas.
   */
  readonly ttlMs?: number | undefined
  /**
   * Tunes the relay, which sends committed events to the broker. The queue in the database needs none.
   * Default: see `RelayOptions`.
   */
  readonly relay?: Omit<RelayOptions, SetByWorker> | undefined
  /** Tunes the queue in the database, for example its `retentionMs`. Default: see `StoreQueueOptions`. */
  readonly queue?: Omit<StoreQueueOptions, SetByWorker> | undefined
  /**
   * `retentionMs` is how long consumers remember handled events. A duplicate that arrives later is handled
   * again. Default: 7 days.
   */
  readonly inbox?: { readonly retentionMs?: number | undefined } | undefined
  /**
   * `retentionMs` is how long `sagaStep` and `sagaHandler` remember a step. After that, a duplicate runs
   * again and a compensation has no effect. Set it on all workers, above the duration of the longest saga
   * that calls this service. Default: 30 days.
   */
  readonly participants?: { readonly retentionMs?: number | undefined } | undefined
  /**
   * Tunes how sagas and schedules run, for example their `concurrency` and `retentionMs`. Default: see
   * `SagaRunnerOptions`.
   */
  readonly sagas?: SagaRunnerOptions | undefined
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

const tuning = <T>() => v.optional(valueThat<T>('an object', (value) => isObject('options', value) === true))

const Options = v.object({
  owner: v.optional(storedName(OWNER_LABEL_MAX)),
  ttlMs: v.optional(leaseTtlMs),
  relay: tuning<WorkerOptions['relay']>(),
  queue: tuning<WorkerOptions['queue']>(),
  inbox: v.optional(v.object({ retentionMs: inboxEntries.retentionMs }), {}),
  participants: v.optional(v.object({ retentionMs: stepRetentionMs }), {}),
  sagas: v.optional(SagaRunnerSchema, {}),
} satisfies EntriesOf<WorkerOptions>)

export const DrainOptions = v.object({
  timeoutMs: v.optional(durationMs(), 30_000),
  idleMs: v.optional(durationMs({ min: 0 }), 500),
  signal: v.optional(abortSignal),
} satisfies EntriesOf<WorkerDrainOptions>)

const SET_BY_WORKER = ['broker', 'autostart', 'log', 'signal', 'owner', 'sagas', 'recurring', 'source']

/** Checks the options of each part now, although the parts are created only by `start`. */
export function resolveWorkerOptions(
  { store }: Internals,
  all: readonly DefinedWork[],
  given?: WorkerOptions,
) {
  const { owner, ttlMs, inbox, participants, ...parts } = resolveOptions('hf.worker', Options, given)
  checkArguments(
    'hf.worker',
    ...Object.entries(parts).flatMap(([part, options = {}]) =>
      SET_BY_WORKER.map((name) => !(name in options) || `unknown option "${part}.${name}"`),
    ),
  )
  const relay = { owner, ttlMs, ...parts.relay }
  resolveRelayOptions({ ...relay, broker: storeQueue(store, parts.queue) })
  const sagas = {
    owner,
    ...parts.sagas,
    ttlMs: parts.sagas.ttlMs ?? ttlMs,
    sagas: [...new Set(all.flatMap(({ saga }) => saga ?? []))],
    recurring: all.flatMap(({ recurring }) => recurring ?? []),
  }
  const sagaRetentionMs = sagas.sagas.length > 0 && sagas.retentionMs
  return { owner, ttlMs, inbox, participants, relay, queue: parts.queue, sagas, sagaRetentionMs }
}

export type ResolvedWorkerOptions = ReturnType<typeof resolveWorkerOptions>
