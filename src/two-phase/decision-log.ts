/** The SQL statements of the decision log. coordinator.ts explains the protocol. */
import { isHoldfastError } from '../core/errors/errors.ts'
import { FOREVER_MS } from '../core/validation/option-schemas.ts'
import { type Sql, sql } from '../store/sql/sql.ts'
import type { Store, Transaction } from '../store/store.ts'
import { newLogId } from './gid.ts'

export type Decision = 'commit' | 'abort'

/** Stands for the decision log in `lostIn`. No participant can have this name. */
export const LOG = 'the decision log'

/** Orders the transactions of a log. A decision and its receipts have the same key. */
export interface TransactionKey {
  readonly id: string
  /** When the transaction began, by the log's clock. For an abort, the time of the decision. */
  readonly begunAtMs: number
}

export interface DecisionRecord extends TransactionKey {
  readonly decision: Decision
  /** The participants with a prepared branch. The list can be incomplete if recovery made the decision. */
  readonly participants: readonly string[]
  /** The database of each of those branches: the server's system identifier and the database's OID. */
  readonly databases: Readonly<Record<string, string>>
  /**
   * The participants that have lost their part of the transaction, or "the decision log". Undefined unless a
   * loss was found or `forget` was called.
   */
  readonly lostIn: readonly string[] | undefined
  readonly decidedBy: string
  readonly decidedAtMs: number
  /** The time at which the decision was known to be applied on all participants. Undefined until then. */
  readonly finishedAtMs: number | undefined
  readonly ageMs: number
}

interface NewDecision {
  readonly id: string
  readonly log: string
  readonly databases: DecisionRecord['databases']
  readonly decidedBy: string
  readonly retentionMs: number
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
        tx.query<{ id: string; now_ms: string | number }>(sql`
          select id, ${store.dialect.nowMs} as now_ms
          from ${store.table('two_phase_log')}
          where name = ${name}`)
      let [row] = await find()
      if (row === undefined) {
        await tx.execute(sql`
          insert into ${store.table('two_phase_log')} (name, id)
          values (${name}, ${newLogId()})
          on conflict (name) do nothing`)
        row = (await find())[0]
      }
      return { id: row?.id as string, nowMs: Number(row?.now_ms) }
    },
    { timeoutMs: 10_000, urgent: true },
  )
}

const COLUMNS = [
  'id',
  'log',
  'decision',
  'participants',
  'decided_by',
  'begun_at_ms',
  'decided_at_ms',
  'xid',
  'retention_ms',
]

/**
 * Returns a SELECT that produces the decision's row. The SELECT also forces a durable commit, because
 * participants act on the decision immediately.
 */
function decisionRow(store: Store, decision: Decision, row: NewDecision, begunAtMs: Sql, atMs: Sql): Sql {
  const { id, log, databases, decidedBy } = row
  return sql`
    select
      ${id}, ${log}, ${decision}, ${JSON.stringify(databases)}, ${decidedBy}, ${begunAtMs}, ${atMs},
      ${store.dialect.xid},
      ${BigInt(Math.ceil(Math.min(row.retentionMs, FOREVER_MS)))}
    from (select ${store.dialect.forceDurableCommit} as durable) as setting
    where coalesce(setting.durable, 'on') <> ''`
}

/** A commit decision. `notAfterMs` is its deadline, measured by the clock of the decision log's store. */
export interface CommitDecision extends NewDecision, TransactionKey {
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
  const row = decisionRow(store, 'commit', commit, sql`cast(${commit.begunAtMs} as bigint)`, atMs)
  return dialect.insertSelect(table('two_phase'), COLUMNS, row)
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
 * The minimum time for which an abort decision is kept. It must still exist when a paused coordinator
 * resumes, and that coordinator's timeout is not known here.
 */
const MIN_ABORT_RETENTION_MS = 7 * 86_400_000

/**
 * Inserts an abort decision unless a decision exists, and returns the stored decision. Waits if another
 * transaction is inserting a decision. `first` is true if this call made the decision.
 * @throws if the log has pruned commit decisions that began at `row.earliestBeginMs` or later. A missing commit
 *   decision then proves nothing, so no abort decision is stored.
 */
export async function decideAbort(
  store: Store,
  row: NewDecision & { readonly earliestBeginMs: number },
  options: { readonly timeoutMs: number; readonly signal?: AbortSignal | undefined },
): Promise<{ decision: Decision; first: boolean }> {
  const { timeoutMs, signal } = options
  return store.transaction(
    async (tx) => {
      const { dialect, table } = store
      const retentionMs = Math.max(row.retentionMs, MIN_ABORT_RETENTION_MS)
      const select = decisionRow(store, 'abort', { ...row, retentionMs }, dialect.nowMs, dialect.nowMs)
      // If the conflicting row is deleted before the read, insert again instead of guessing the decision.
      for (;;) {
        const inserted = await tx.execute(
          dialect.insertSelect(table('two_phase'), COLUMNS, select, { skipExisting: '(id)' }),
        )
        const decision = inserted === 1 ? 'abort' : await readDecision(tx, row.id)
        if (decision === 'abort') await assertNotPruned(tx, row.log, row.earliestBeginMs)
        if (decision !== undefined) return { decision, first: inserted === 1 }
      }
    },
    // At stricter isolation levels, the read would not see a row that was committed while the insert waited.
    { isolation: 'read-committed', timeoutMs, urgent: true, ...(signal && { signal }) },
  )
}

async function assertNotPruned(tx: Transaction, log: string, fromMs: number): Promise<void> {
  const pruned = await tx.query(sql`
    select 1
    from ${tx.store.table('two_phase_log')}
    where id = ${log}
      and pruned_before_ms > ${fromMs}`)
  if (pruned.length > 0) throw new Error('the log has already deleted the commit decisions of that time')
}

export interface LogRequestLimits {
  readonly timeoutMs?: number | undefined
  readonly signal?: AbortSignal | undefined
}

export interface DecisionFilter {
  /** The ids of the transactions. Default: any. */
  readonly ids?: readonly string[] | undefined
  /** Includes decisions that all participants have applied. Default false. */
  readonly finished?: boolean | undefined
  /** The maximum number of decisions to return. Default 10,000. */
  readonly limit?: number | undefined
}

export function listDecisions(
  store: Store,
  log: string,
  { ids, finished = false, limit = 10_000 }: DecisionFilter,
  limits: LogRequestLimits = {},
): Promise<DecisionRecord[]> {
  const chosen = ids === undefined ? sql`` : sql` and ${hasId(store, ids)}`
  const open = finished ? sql`` : sql` and finished_at_ms is null`
  return selectDecisions(
    store,
    sql`log = ${log}${chosen}${open} order by begun_at_ms, id limit ${limit}`,
    limits,
  )
}

/** Lists the finished commit decisions that precede `before`, newest first. */
export function listFinishedCommits(
  store: Store,
  log: string,
  before: TransactionKey,
  limit: number,
  limits: LogRequestLimits,
): Promise<DecisionRecord[]> {
  return selectDecisions(
    store,
    sql`
      ${isFinishedCommit(log)} and (begun_at_ms, id) < (${before.begunAtMs}, ${before.id})
      order by begun_at_ms desc, id desc
      limit ${limit}`,
    limits,
  )
}

type Time = string | number

async function selectDecisions(
  store: Store,
  where: Sql,
  limits: LogRequestLimits,
): Promise<DecisionRecord[]> {
  type Found = Record<'id' | 'participants' | 'decided_by', string> &
    Record<'begun_at_ms' | 'decided_at_ms' | 'age_ms', Time> & {
      decision: Decision
      finished_at_ms: Time | null
      lost_in: string | null
    }
  const rows = await readUrgently<Found>(
    store,
    sql`
      select
        id, decision, participants, decided_by, begun_at_ms, decided_at_ms, finished_at_ms, lost_in,
        ${store.dialect.nowMs} - decided_at_ms as age_ms
      from ${store.table('two_phase')}
      where ${where}`,
    limits,
  )
  return rows.map((row) => {
    const databases = JSON.parse(row.participants) as Record<string, string>
    return {
      id: row.id,
      decision: row.decision,
      participants: Object.keys(databases),
      databases,
      lostIn: row.lost_in === null ? undefined : (JSON.parse(row.lost_in) as string[]),
      decidedBy: row.decided_by,
      begunAtMs: Number(row.begun_at_ms),
      decidedAtMs: Number(row.decided_at_ms),
      finishedAtMs: row.finished_at_ms === null ? undefined : Number(row.finished_at_ms),
      ageMs: Math.max(0, Number(row.age_ms)),
    }
  })
}

/**
 * Marks open decisions as finished, and returns their number. `loss` says what happens to a recorded loss:
 *
 * - `keep`: a decision with a recorded loss stays open, because the loss may have happened after the caller
 *   verified the commit.
 * - `clear`: the loss is removed, because the missing receipts have been found again.
 * - `forget`: an operator has taken over. The loss stays in the row, so that it is not reported again.
 */
export async function markFinished(
  store: Store,
  log: string,
  ids: readonly string[],
  loss: 'keep' | 'clear' | 'forget',
  limits: LogRequestLimits = {},
): Promise<number> {
  if (ids.length === 0) return 0
  const lostIn = loss === 'forget' ? sql`coalesce(lost_in, '[]')` : sql`null`
  const statement = sql`
    update ${store.table('two_phase')}
    set finished_at_ms = ${store.dialect.nowMs}, lost_in = ${lostIn}
    where ${hasId(store, ids)}
      and log = ${log}
      and finished_at_ms is null
      ${loss === 'keep' ? sql` and lost_in is null` : sql``}`
  return store.transaction((tx) => tx.execute(statement), definedLimits(limits))
}

/**
 * Records that `lostIn` (a participant or `LOG`) has lost its part of a committed transaction, and opens the
 * decision again. Restores the decision if it is missing. If recovery has since aborted the transaction, the
 * branches that it rolled back are lost as well.
 */
export async function recordLoss(
  store: Store,
  transaction: TransactionKey & Pick<NewDecision, 'log' | 'databases'>,
  lostIn: string,
  limits: LogRequestLimits,
): Promise<void> {
  const { id, log, begunAtMs, databases } = transaction
  const table = store.table('two_phase')
  await store.transaction(
    async (tx) => {
      // The update only locks the row.
      const [row] = await tx.query<{ decision: Decision; participants: string; lost_in: string | null }>(sql`
        insert into ${table} as stored (
          id, log, decision, participants, decided_by, begun_at_ms, decided_at_ms
        )
        values (${id}, ${log}, 'commit', '{}', 'recovery', ${begunAtMs}, ${begunAtMs})
        on conflict (id) do update
        set log = stored.log
        returning decision, participants, lost_in`)
      const known = JSON.parse(row?.participants as string) as object
      const rolledBack =
        row?.decision === 'abort' ? Object.keys(known).filter((name) => !(name in databases)) : []
      const losses = new Set([...(JSON.parse(row?.lost_in ?? '[]') as string[]), lostIn, ...rolledBack])
      await tx.execute(sql`
        update ${table}
        set decision = 'commit',
          finished_at_ms = null,
          begun_at_ms = ${begunAtMs},
          participants = ${JSON.stringify({ ...databases, ...known })},
          lost_in = ${JSON.stringify([...losses])}
        where id = ${id}`)
    },
    { isolation: 'read-committed', urgent: true, ...definedLimits(limits) },
  )
}

export interface LogState {
  /** Changes when the log's server restarts or is replaced. */
  readonly server: string
  /**
   * For each participant, identifies the servers on which its receipts were last compared with all finished
   * decisions. See verify.ts.
   */
  readonly verified: Readonly<Record<string, string>>
  /** Older commit decisions were verified and deleted. */
  readonly prunedBeforeMs: number
}

export async function readLogState(store: Store, log: string, limits: LogRequestLimits): Promise<LogState> {
  const { dialect, table } = store
  const [row] = await readUrgently<{ verified: string; pruned_before_ms: Time; place: string; run: Time }>(
    store,
    sql`
      select verified, pruned_before_ms, ${dialect.databaseId} as place, ${dialect.serverRun} as run
      from ${table('two_phase_log')}
      where id = ${log}`,
    limits,
  )
  return {
    server: `${row?.place} ${row?.run}`,
    verified: JSON.parse(row?.verified ?? '{}'),
    prunedBeforeMs: Number(row?.pruned_before_ms ?? 0),
  }
}

export async function saveVerified(
  store: Store,
  log: string,
  verified: LogState['verified'],
  limits: LogRequestLimits,
): Promise<void> {
  const statement = sql`
    update ${store.table('two_phase_log')}
    set verified = ${JSON.stringify(verified)}
    where id = ${log}`
  await store.transaction((tx) => tx.execute(statement), definedLimits(limits))
}

/**
 * Returns the start times of two transactions: the oldest finished commit, and the oldest open transaction
 * without a known loss.
 */
export async function readOldest(
  store: Store,
  log: string,
  limits: LogRequestLimits,
): Promise<Record<'nowMs' | 'finishedMs' | 'openMs', number>> {
  const oldest = sql`select min(begun_at_ms) from ${store.table('two_phase')}`
  const [row] = await readUrgently<{ now_ms: Time; finished_ms: Time | null; open_ms: Time | null }>(
    store,
    sql`
      select
        ${store.dialect.nowMs} as now_ms,
        (${oldest} where ${isFinishedCommit(log)}) as finished_ms,
        (${oldest} where log = ${log} and finished_at_ms is null and lost_in is null) as open_ms`,
    limits,
  )
  return {
    nowMs: Number(row?.now_ms),
    finishedMs: Number(row?.finished_ms ?? Number.POSITIVE_INFINITY),
    openMs: Number(row?.open_ms ?? Number.POSITIVE_INFINITY),
  }
}

/**
 * Returns the start time of the oldest finished commit that has not expired, or `untilMs` if that is earlier.
 */
export async function readFirstKept(
  store: Store,
  log: string,
  untilMs: number,
  limits: LogRequestLimits,
): Promise<number> {
  const [row] = await readUrgently<{ begun_at_ms: Time }>(
    store,
    sql`
      select begun_at_ms
      from ${store.table('two_phase')}
      where ${isFinishedCommit(log)}
        and begun_at_ms < ${untilMs}
        and begun_at_ms + retention_ms > (select ${store.dialect.nowMs})
      order by begun_at_ms
      limit 1`,
    limits,
  )
  return Number(row?.begun_at_ms ?? untilMs)
}

/**
 * Deletes the finished commits that began before `beforeMs`, and stores `beforeMs` in the same transaction.
 */
export async function deleteCommits(
  store: Store,
  log: string,
  beforeMs: number,
  limits: LogRequestLimits,
): Promise<void> {
  await store.transaction(async (tx) => {
    await tx.execute(sql`
      update ${store.table('two_phase_log')}
      set pruned_before_ms = ${beforeMs}
      where id = ${log}
        and pruned_before_ms < ${beforeMs}`)
    await tx.execute(sql`
      delete from ${store.table('two_phase')}
      where ${isFinishedCommit(log)}
        and begun_at_ms < ${beforeMs}`)
  }, definedLimits(limits))
}

function isFinishedCommit(log: string): Sql {
  return sql`log = ${log} and decision = 'commit' and finished_at_ms is not null`
}

/** The application's pool may be blocked by the locks of a prepared transaction, so the read is urgent. */
export function readUrgently<Row extends object>(
  store: Store,
  query: Sql,
  limits: LogRequestLimits,
): Promise<Row[]> {
  return store.transaction((tx) => tx.query<Row>(query), {
    readOnly: true,
    urgent: true,
    ...definedLimits(limits),
  })
}

function hasId({ dialect }: Store, ids: readonly string[]): Sql {
  return dialect.isOneOf(sql.ident('id'), 'text', ids)
}

export function definedLimits({ timeoutMs, signal }: LogRequestLimits): {
  timeoutMs?: number
  signal?: AbortSignal
} {
  return { ...(timeoutMs !== undefined && { timeoutMs }), ...(signal && { signal }) }
}
