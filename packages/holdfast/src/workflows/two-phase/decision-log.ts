/** The SQL statements of the decision log. coordinator.ts explains the protocol. */
import { isHoldfastError } from '../../core/errors/errors.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store, Transaction } from '../../store/store.ts'
import { newLogId } from './gid.ts'

export type Decision = 'commit' | 'abort'

export interface DecisionRow {
  readonly id: string
  readonly decision: Decision
  /** The participants with a prepared branch. The list can be incomplete if recovery made the decision. */
  readonly participants: readonly string[]
  readonly decidedBy: string
  readonly decidedAtMs: number
  /** The time at which recovery saw the decision applied on all participants. Undefined until then. */
  readonly finishedAtMs: number | undefined
  readonly ageMs: number
}

interface NewDecision {
  readonly id: string
  readonly log: string
  readonly participants: readonly string[]
  readonly decidedBy: string
}

export async function findLogId(store: Store, name: string): Promise<string | undefined> {
  const [row] = await store.query<{ id: string }>(
    sql`select id from ${store.table('two_phase_log')} where name = ${name}`,
  )
  return row?.id
}

/** Returns the id of the named log and the database's time. Creates the log if it does not exist. */
export async function ensureLogId(store: Store, name: string): Promise<{ id: string; nowMs: number }> {
  return store.transaction(
    async (tx) => {
      const find = () =>
        tx.query<{ id: string; now_ms: string | number }>(
          sql`select id, ${store.dialect.nowMs} as now_ms from ${store.table('two_phase_log')} where name = ${name}`,
        )
      let [row] = await find()
      if (row === undefined) {
        await tx.execute(
          sql`insert into ${store.table('two_phase_log')} (name, id) values (${name}, ${newLogId()}) on conflict (name) do nothing`,
        )
        row = (await find())[0]
      }
      return { id: row?.id as string, nowMs: Number(row?.now_ms) }
    },
    { timeoutMs: 10_000, urgent: true },
  )
}

const COLUMNS = ['id', 'log', 'decision', 'participants', 'decided_by', 'decided_at_ms']

/**
 * Returns a SELECT that produces the decision's row. The SELECT also forces a durable commit, because
 * participants act on the decision immediately.
 */
function decisionRow(store: Store, decision: Decision, row: NewDecision, atMs: Sql): Sql {
  const { id, log, participants, decidedBy } = row
  return sql`select ${id}, ${log}, ${decision}, ${JSON.stringify(participants)}, ${decidedBy}, ${atMs}
    from (select ${store.dialect.forceDurableCommit} as durable) as setting where coalesce(setting.durable, 'on') <> ''`
}

/** A commit decision. `notAfterMs` is its deadline, measured by the clock of the decision log's store. */
export interface CommitDecision extends NewDecision {
  readonly notAfterMs: number
}

/**
 * Returns the statement that inserts a commit decision. COMMIT is sent without waiting for the statement's
 * result, so the statement itself must fail if the decision is not allowed:
 *
 * - If an abort decision exists, the insert violates the primary key. An insert waits for an uncommitted row
 *   with the same key, so commit and abort can never both succeed.
 * - After the deadline, the statement divides by zero. PostgreSQL raises an error. SQLite produces a null,
 *   which violates NOT NULL.
 */
export function commitDecision(store: Store, commit: CommitDecision): Sql {
  const { dialect, table } = store
  const inTime = sql`case when ${dialect.nowMs} <= ${Math.floor(commit.notAfterMs)} then 1 else 0 end`
  const atMs = sql`${dialect.nowMs} / (${inTime})`
  return dialect.insertSelect(table('two_phase'), COLUMNS, decisionRow(store, 'commit', commit, atMs))
}

/** Returns whether the statement of `commitDecision` failed because its deadline had passed. */
export function missedDecisionDeadline(error: unknown): boolean {
  return (
    (isHoldfastError(error, 'STATEMENT_FAILED') && error.details.sqlState === '22012') ||
    (isHoldfastError(error, 'CONSTRAINT_VIOLATED') && error.details.kind === 'not-null')
  )
}

export async function readDecision(tx: Transaction, id: string): Promise<Decision | undefined> {
  const [row] = await tx.query<{ decision: Decision }>(
    sql`select decision from ${tx.store.table('two_phase')} where id = ${id}`,
  )
  return row?.decision
}

/**
 * Inserts an abort decision unless a decision exists, and returns the stored decision. Waits if another
 * transaction is inserting a decision. `first` is true if this call made the decision.
 */
export async function decideAbort(
  store: Store,
  row: NewDecision,
  options: { readonly timeoutMs: number; readonly signal?: AbortSignal | undefined },
): Promise<{ decision: Decision; first: boolean }> {
  const { timeoutMs, signal } = options
  return store.transaction(
    async (tx) => {
      const { dialect, table } = store
      const select = decisionRow(store, 'abort', row, dialect.nowMs)
      // If the conflicting row is deleted before the read, insert again instead of guessing the decision.
      for (;;) {
        const inserted = await tx.execute(
          dialect.insertSelect(table('two_phase'), COLUMNS, select, { onConflict: 'ignore' }),
        )
        if (inserted === 1) return { decision: 'abort', first: true }
        const decision = await readDecision(tx, row.id)
        if (decision !== undefined) return { decision, first: false }
      }
    },
    // At stricter isolation levels, the read would not see a row that was committed while the insert waited.
    { isolation: 'read-committed', timeoutMs, urgent: true, ...(signal && { signal }) },
  )
}

interface LogRequestLimits {
  readonly timeoutMs?: number | undefined
  readonly signal?: AbortSignal | undefined
}

export interface DecisionFilter {
  readonly ids?: readonly string[]
  /** Includes decisions that all participants have applied. Default false. */
  readonly finished?: boolean
  readonly limit?: number
}

export async function listDecisions(
  store: Store,
  log: string,
  { ids, finished = false, limit = 10_000 }: DecisionFilter,
  limits: LogRequestLimits = {},
): Promise<DecisionRow[]> {
  const { dialect } = store
  const chosen = ids === undefined ? sql`` : sql` and ${hasId(store, ids)}`
  const open = finished ? sql`` : sql` and finished_at_ms is null`
  type Found = {
    id: string
    decision: Decision
    participants: string
    decided_by: string
    decided_at_ms: string | number
    finished_at_ms: string | number | null
    age_ms: string | number
  }
  const rows = await store.transaction(
    (tx) =>
      tx.query<Found>(sql`select id, decision, participants, decided_by, decided_at_ms, finished_at_ms, ${dialect.nowMs} - decided_at_ms as age_ms
      from ${store.table('two_phase')} where log = ${log}${chosen}${open} order by decided_at_ms, id limit ${limit}`),
    { readOnly: true, urgent: true, ...definedLimits(limits) },
  )
  return rows.map((row) => ({
    id: row.id,
    decision: row.decision,
    participants: JSON.parse(row.participants) as string[],
    decidedBy: row.decided_by,
    decidedAtMs: Number(row.decided_at_ms),
    finishedAtMs: row.finished_at_ms === null ? undefined : Number(row.finished_at_ms),
    ageMs: Math.max(0, Number(row.age_ms)),
  }))
}

export async function markFinished(
  store: Store,
  ids: readonly string[],
  limits: LogRequestLimits,
): Promise<void> {
  if (ids.length === 0) return
  const statement = sql`update ${store.table('two_phase')} set finished_at_ms = ${store.dialect.nowMs}
      where finished_at_ms is null and ${hasId(store, ids)}`
  await store.transaction((tx) => tx.execute(statement), definedLimits(limits))
}

export async function deleteDecisions(store: Store, ids: readonly string[]): Promise<void> {
  if (ids.length === 0) return
  const statement = sql`delete from ${store.table('two_phase')} where ${hasId(store, ids)}`
  await store.transaction((tx) => tx.execute(statement))
}

/**
 * Deletes finished decisions older than `retentionMs`. This is safe, because the deadline for inserting a
 * commit decision has passed by then.
 */
export async function pruneDecisions(
  store: Store,
  log: string,
  retentionMs: number,
  limits: LogRequestLimits = {},
): Promise<number> {
  return store.transaction(
    (tx) =>
      tx.execute(
        sql`delete from ${store.table('two_phase')} where log = ${log} and finished_at_ms is not null
      and decided_at_ms < ${store.dialect.nowMs} - ${Math.floor(retentionMs)}`,
      ),
    definedLimits(limits),
  )
}

function hasId({ dialect }: Store, ids: readonly string[]): Sql {
  return dialect.isOneOf(sql.ident('id'), 'text', ids)
}

function definedLimits({ timeoutMs, signal }: LogRequestLimits): {
  timeoutMs?: number
  signal?: AbortSignal
} {
  return { ...(timeoutMs !== undefined && { timeoutMs }), ...(signal && { signal }) }
}
