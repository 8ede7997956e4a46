import * as v from 'valibot'
import type { Log } from '../../../core/diagnostics/log.ts'
import {
  count,
  durationMs,
  type EntriesOf,
  isAtMost,
  oneOf,
} from '../../../core/validation/option-schemas.ts'
import { type RetryOptions, retryOption } from '../../../core/validation/retry-option.ts'
import { leaseTtlMs } from '../../../primitives/lease/acquire.ts'
import type { Broker } from '../../broker/broker.ts'
import { RELAY_POLL_DEFAULTS } from './polling.ts'

export interface RelayOptions {
  /** The maximum number of messages that are read and published together. Default 1,000. */
  readonly batchSize?: number | undefined
  /** The maximum number of batches that are being published or deleted. Default 4. */
  readonly inFlight?: number | undefined
  /**
   * The shortest pause between two polls. The relay uses it for 200 ms after it has found a message from
   * another process. A busy relay also waits 10 to 20 ms between reads to form larger batches, and a value
   * below 10 shortens that wait too. Default 10.
   */
  readonly minPollIntervalMs?: number | undefined
  /**
   * The longest pause between two polls. The pause grows while the outbox is idle: it is a fifth of the time
   * since the last message. Commits of this process and notifications wake the relay
   * immediately. Default 1,000.
   */
  readonly maxPollIntervalMs?: number | undefined
  /** The partitions of a killed relay are taken over after this time. Default: the worker's `ttlMs`. */
  readonly ttlMs?: number | undefined
  /**
   * How to retry if the broker rejects a message. Default:
   * `{ initialDelayMs: 200, maxDelayMs: 300_000, maxAttempts: 100 }`, which lasts about five hours.
   */
  readonly retry?: Partial<RetryOptions> | undefined
  /**
   * With `block` (the default), later messages of a key wait while a rejected message is retried. With
   * `skip`, they overtake it.
   */
  readonly whileRetrying?: 'block' | 'skip' | undefined
}

export const RelayOptions = v.pipe(
  v.object({
    batchSize: v.optional(count(1, 10_000), 1_000),
    inFlight: v.optional(count(1, 64), 4),
    minPollIntervalMs: v.optional(durationMs(), RELAY_POLL_DEFAULTS.minMs),
    maxPollIntervalMs: v.optional(durationMs()),
    ttlMs: v.optional(leaseTtlMs),
    retry: retryOption({
      defaults: { maxAttempts: 100, initialDelayMs: 200, maxDelayMs: 300_000 },
      attemptsLimit: 1_000_000,
    }),
    whileRetrying: v.optional(oneOf('block', 'skip'), 'block'),
  } satisfies EntriesOf<RelayOptions>),
  isAtMost('minPollIntervalMs', 'maxPollIntervalMs'),
)

export const RELAY_TTL_MS = 5_000

export interface ResolvedRelayOptions extends v.InferOutput<typeof RelayOptions> {
  readonly broker: Broker
  readonly ttlMs: number
  /** The relay's label in `holdfast status`. It does not have to be unique. Default: host and process id. */
  readonly owner?: string | undefined
  readonly log: Log
}
