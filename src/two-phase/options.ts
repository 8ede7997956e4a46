import { randomUUID } from 'node:crypto'
import * as v from 'valibot'
import type { Log } from '../core/diagnostics/log.ts'
import { checkArguments } from '../core/validation/arguments.ts'
import {
  abortSignal,
  ageMs,
  count,
  durationMs,
  type EntriesOf,
  flag,
  storedName,
  valueThat,
} from '../core/validation/option-schemas.ts'
import type { RetryOptions } from '../core/validation/retry-option.ts'
import type { Store } from '../store/store.ts'
import { isolation, transactionRetry } from '../store/transaction/transaction-options.ts'
import type { DecisionFilter } from './decision-log.ts'
import { PARTICIPANT_NAME } from './gid.ts'

export interface CoordinatorOptions {
  /** Distinguishes decision logs that share a database. The default name is "default". */
  readonly name?: string
  /** A label that is stored with each decision, such as host and process id. Default: a random UUID. */
  readonly owner?: string
  /**
   * How long finished decisions and receipts are kept. If a failover or a restore loses a commit, Holdfast
   * can detect that only within this time, so the value must exceed the lag of your standbys. The default and
   * minimum is one hour.
   *
   * Recovery deletes none that are newer than an open decision, and none while a participant is unreachable.
   * It keeps abort decisions for at least 7 days, which must exceed `timeoutMs` plus one minute. If a
   * coordinator is paused for longer than this time after TWO_PHASE_IN_DOUBT, look for the transaction's
   * writes in your own tables.
   */
  readonly retentionMs?: number
  /**
   * How often recovery runs, and when it treats a transaction as abandoned. Default: every 5 s, and after 15
   * s.
   */
  readonly recovery?: RecoveryOptions | undefined
}

export interface TwoPhaseOptions {
  /** The isolation level of all branches. Default: each database's own default. */
  readonly isolation?: 'read-committed' | 'repeatable-read' | 'serializable' | undefined
  /** The timeout for reaching a decision, across all attempts. Default 30,000. */
  readonly timeoutMs?: number
  /**
   * Retries after retriable database errors, such as deadlocks. Default: 11 attempts, with random delays
   * that grow from about 4 ms to 250 ms.
   */
  readonly retry?: Partial<RetryOptions> | undefined
  /** An abort before the decision rolls all branches back. Default: none. */
  readonly signal?: AbortSignal | undefined
}

export interface RecoverOptions {
  /** Recovers only these transactions. Default: all. */
  readonly ids?: readonly string[] | undefined
  /**
   * Recovery aborts a prepared transaction that still has no decision after this time. A small value is safe,
   * but slow coordinators then fail with TWO_PHASE_ABORTED. Default 15,000.
   */
  readonly inDoubtTimeoutMs?: number | undefined
  /** The timeout for each request to a store. Default 5,000. */
  readonly timeoutMs?: number | undefined
  /** Aborts the pass. Default: none. */
  readonly signal?: AbortSignal | undefined
}

export interface RecoveryOptions extends Omit<RecoverOptions, 'signal' | 'ids'> {
  /** The interval between recovery passes, with jitter. Default 5,000. */
  readonly intervalMs?: number | undefined
}

export interface ResolvedTwoPhase {
  readonly name: string
  readonly owner: string
  readonly retentionMs: number
  readonly recovery?: Pick<RecoveryOptions, 'inDoubtTimeoutMs' | 'timeoutMs'>
  readonly log: Log
}

export const IN_DOUBT_MS = 15_000
export const RETENTION_MS = 3_600_000

const ids = valueThat<readonly string[]>('an array of strings', (value) => v.is(v.array(v.string()), value))

export const RunSchema = v.object({
  only: v.optional(ids),
  isolation: v.optional(isolation),
  timeoutMs: v.optional(durationMs(), 30_000),
  retry: transactionRetry,
  signal: v.optional(abortSignal),
} satisfies EntriesOf<TwoPhaseOptions & { only: unknown }>)

const timeoutMs = v.optional(durationMs())
const inDoubtTimeoutMs = v.optional(ageMs)

export const PreparedSchema = v.object({ timeoutMs, signal: v.optional(abortSignal) })

export const RecoverSchema = v.object({
  ...PreparedSchema.entries,
  inDoubtTimeoutMs,
  ids: v.optional(ids),
} satisfies EntriesOf<RecoverOptions>)

export const ForgetSchema = v.object({ ids })

export const DecisionFilterSchema = v.object({
  ids: v.optional(ids),
  finished: v.optional(flag),
  limit: v.optional(count(1, 1_000_000)),
} satisfies EntriesOf<DecisionFilter>)

export const CoordinatorSchema = v.object({
  name: v.optional(storedName(100), 'default'),
  owner: v.optional(storedName(), () => randomUUID()),
  retentionMs: v.optional(
    valueThat<number>(
      `at least an hour (${RETENTION_MS})`,
      (ms) => Number.isFinite(ms) && Number(ms) >= RETENTION_MS,
    ),
    RETENTION_MS,
  ),
  recovery: v.optional(
    v.object({
      intervalMs: v.optional(durationMs(), 5_000),
      inDoubtTimeoutMs,
      timeoutMs,
    } satisfies EntriesOf<RecoveryOptions>),
    {},
  ),
} satisfies EntriesOf<CoordinatorOptions>)

/** @throws CONFIG_INVALID if the stores cannot take part under these names */
export function checkParticipants(
  subject: string,
  participants: Readonly<Record<string, Store>>,
  logStore: Store,
): void {
  const names = Object.keys(participants)
  const malformed = names.filter((n) => !PARTICIPANT_NAME.test(n))
  const unable = names.filter((n) => participants[n]?.prepared === undefined && participants[n] !== logStore)
  const mayLackPool = unable.some((n) => participants[n]?.dialect.name === 'postgres')
  checkArguments(
    subject,
    names.length > 0 || 'participants must name at least one store',
    malformed.length === 0 ||
      `participant names must consist of 1 to 100 letters, digits, "_", "." or "-", got ${malformed.join(', ')}`,
    new Set(Object.values(participants)).size === names.length ||
      'participants lists the same store under two names',
    unable.length === 0 ||
      `${unable.join(', ')} cannot prepare a transaction; ` +
        'such a store can take part only as the decision log (the first argument)' +
        (mayLackPool ? '. If it is on a PostgreSQL server, pass the pool option to its holdfast()' : ''),
  )
}
