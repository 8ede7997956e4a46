import * as v from 'valibot'
import type { Broker } from '../broker/broker.ts'
import type { Backoff } from '../core/backoff.ts'
import type { Logger } from '../core/log.ts'
import {
  abortSignal,
  count,
  durationMs,
  type EntriesOf,
  flag,
  functionOf,
  isAtMost,
  log,
  objectWith,
  resolveOptions,
  storedName,
} from '../core/option-schemas.ts'
import { leaseTtlMs } from '../lease/acquire.ts'
import { OWNER_LABEL_MAX } from '../lease/owner.ts'
import type { OpenListenClient } from '../store/listener.ts'

export interface RelayRetry extends Backoff {
  /** Attempts before a message becomes a dead letter. */
  readonly attemptsMax: number
}

export interface RelayOptions {
  readonly broker: Broker
  /** Messages that are read, published and deleted together. Default 1,000. */
  readonly batchSize?: number | undefined
  /** Batches in flight (being published or deleted). Default 4. */
  readonly inFlight?: number | undefined
  /** Pause between two polls for messages of other processes, while such messages arrive and shortly after. Default 2. */
  readonly pollMinMs?: number | undefined
  /**
   * The longest pause between two polls. A pause is a fifth of the time since the last message. Default 1,000, or 5,000
   * while `listen` works. Commits of this process wake the relay immediately.
   */
  readonly pollMaxMs?: number | undefined
  /**
   * PostgreSQL: opens a connected `pg` client that nothing else uses. Through it the relay is notified of commits of
   * processes whose outbox has `notify`. If the connection breaks, the relay opens another one, and polls meanwhile.
   */
  readonly listen?: OpenListenClient | undefined
  /** The partitions of a killed relay are taken over after this time. Default 5,000. */
  readonly ttlMs?: number | undefined
  /** A label, shown in `holdfast status`. Two relays with the same label are different owners. Default: host and process id. */
  readonly owner?: string | undefined
  /** Retries of messages that the broker refuses. Default: `{ baseMs: 200, capMs: 60_000, attemptsMax: 20 }`. */
  readonly retry?: Partial<RelayRetry> | undefined
  /** With false, the relay starts when `start()` is called. Default true. */
  readonly autostart?: boolean | undefined
  /** With true, nothing runs in the background, and only `drainOnce()` works: for tests and serverless functions. Default false. */
  readonly manual?: boolean | undefined
  readonly log?: Logger | undefined
  /** Calls `stop()` if it fires. */
  readonly signal?: AbortSignal | undefined
}

const Options = v.pipe(
  v.object({
    broker: objectWith<Broker>('a broker', 'publish'),
    batchSize: v.optional(count(1, 10_000), 1_000),
    inFlight: v.optional(count(1, 64), 4),
    pollMinMs: v.optional(durationMs(), 2),
    pollMaxMs: v.optional(durationMs()),
    listen: v.optional(functionOf<OpenListenClient>()),
    ttlMs: v.optional(leaseTtlMs, 5_000),
    owner: v.optional(storedName(OWNER_LABEL_MAX)),
    retry: v.optional(
      v.pipe(
        v.object({
          attemptsMax: v.optional(count(1, 1_000_000), 20),
          baseMs: v.optional(durationMs(), 200),
          capMs: v.optional(durationMs(), 60_000),
        } satisfies EntriesOf<RelayRetry>),
        isAtMost('baseMs', 'capMs'),
      ),
      {},
    ),
    autostart: v.optional(flag, true),
    manual: v.optional(flag, false),
    log,
    signal: v.optional(abortSignal),
  } satisfies EntriesOf<RelayOptions>),
  isAtMost('pollMinMs', 'pollMaxMs'),
  v.check(({ manual, listen }) => !manual || listen === undefined, 'listen has no effect on a manual relay'),
)

const POLL_MAX_MS = 1_000
const POLL_MAX_LISTENING_MS = 5_000

/** @throws CONFIG_INVALID */
export function resolveRelayOptions(given: RelayOptions) {
  const options = resolveOptions('outbox.relay', Options, given)
  const { pollMinMs, pollMaxMs } = options
  return {
    ...options,
    pollMaxMs: pollMaxMs ?? Math.max(POLL_MAX_MS, pollMinMs),
    /** Replaces `pollMaxMs` while `listen` works. */
    pollMaxListeningMs: pollMaxMs ?? Math.max(POLL_MAX_LISTENING_MS, pollMinMs),
  }
}

export type ResolvedRelayOptions = ReturnType<typeof resolveRelayOptions>
