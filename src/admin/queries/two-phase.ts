import { sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import { type Decision, type DecisionFilter, listDecisions } from '../../two-phase/decision-log.ts'
import { parseGid } from '../../two-phase/gid.ts'
import { checkParticipants, IN_DOUBT_MS } from '../../two-phase/options.ts'
import { mayStillDecide, type PreparedBranch } from '../../two-phase/recover.ts'
import { operatorsTwoPhase, type TwoPhase } from '../../two-phase/two-phase.ts'
import type { ItemResult, TwoPhaseView, UnfinishedTwoPhase } from '../model.ts'
import type { BoundedReader, Context } from '../paging/reader.ts'

export interface TwoPhaseStatus {
  /** The `name` given to createTwoPhase. */
  readonly log: string
  /** The number of commit or abort decisions that at least one participant might not have applied yet. */
  readonly open: number
  /** The number of open decisions for which a participant has lost its share of the transaction. */
  readonly lost: number
  readonly oldestAgeMs: number
}

export interface PreparedStatus {
  /** How many Holdfast transactions are prepared in this database. */
  readonly count: number
  readonly oldestAgeMs: number
}

export async function readTwoPhase(store: Store): Promise<TwoPhaseStatus[]> {
  const rows = await store.read<{ log: string; open: unknown; lost: unknown; oldest: unknown }>(sql`
    select
      l.name as log,
      count(d.id) as open,
      count(d.lost_in) as lost,
      max(${store.dialect.nowMs} - d.decided_at_ms) as oldest
    from ${store.table('two_phase_log')} as l
    left join ${store.table('two_phase')} as d on d.log = l.id and d.finished_at_ms is null
    group by l.name
    order by l.name`)
  return rows.map((row) => ({
    log: row.log,
    open: Number(row.open),
    lost: Number(row.lost),
    oldestAgeMs: Math.max(0, Number(row.oldest ?? 0)),
  }))
}

/** Does not call `store.prepared`, which would need a second connection. */
export async function readPrepared(store: Store): Promise<PreparedStatus> {
  if (store.dialect.name !== 'postgres') return { count: 0, oldestAgeMs: 0 }
  const [row] = await store.read<{ n: unknown; ms: unknown }>(sql`
    select count(*) as n, date_part('epoch', clock_timestamp() - min(prepared)) * 1000 as ms
    from pg_prepared_xacts
    where database = current_database()
      and gid like 'holdfast:%'`)
  return { count: Number(row?.n), oldestAgeMs: Math.max(0, Math.round(Number(row?.ms))) }
}

const SHOWN_MAX = 1_000

/**
 * Lists unfinished two-phase transactions. The participants are queried before the local read transaction
 * begins, so that a slow participant cannot keep the read transaction open.
 */
export async function readTransactions(context: Context): Promise<TwoPhaseView | null> {
  const { branches, unreachable } = await findPreparedBranches(context)
  const transactions = await context.read((reader) => describeOpen(reader, branches))
  return transactions && { transactions, unreachable, canRecover: context.participants !== undefined }
}

/**
 * Returns the prepared transactions of all coordinators. If `participants` is not set, searches only the
 * store's own database.
 */
export async function findPreparedBranches({
  store,
  participants,
  statementTimeoutMs,
}: Omit<Context, 'read'>): Promise<{ branches: PreparedBranch[]; unreachable: string[] }> {
  const unreachable: string[] = []
  const lists = await Promise.all(
    Object.entries(participants ?? { 'this database': store }).map(([name, { prepared }]) =>
      prepared?.list('holdfast:', { timeoutMs: statementTimeoutMs }).catch(() => void unreachable.push(name)),
    ),
  )
  const branches = lists
    .flatMap((list) => list?.transactions ?? [])
    .flatMap((transaction) => {
      const parsed = parseGid(transaction.gid)
      return parsed === undefined ? [] : [{ ...parsed, ...transaction }]
    })
  // Remove duplicates, because two participants may use the same database.
  return { branches: [...new Map(branches.map((branch) => [branch.gid, branch])).values()], unreachable }
}

export function listLogs(store: Store): Promise<{ name: string; id: string }[]> {
  return store.read(sql`select name, id from ${store.table('two_phase_log')} order by name`)
}

export interface BranchWithDecision extends Pick<PreparedBranch, 'id' | 'participant' | 'gid' | 'ageMs'> {
  /** Null if no decision is recorded: the transaction is in doubt. */
  readonly decision: Decision | null
}

/**
 * Reads the matching decisions and prepared transactions of one decision log. The returned map `known` has
 * the decisions by transaction id. For prepared transactions, it includes even finished decisions.
 */
export async function readLog(
  store: Store,
  logId: string | undefined,
  branches: readonly PreparedBranch[],
  filter: DecisionFilter = {},
) {
  const read = async (wanted: DecisionFilter) =>
    logId === undefined ? [] : listDecisions(store, logId, wanted)
  const own = branches.filter(({ log, id }) => log === logId && (filter.ids?.includes(id) ?? true))
  const decisions = await read(filter)
  const ofBranches = await read({ ids: own.map(({ id }) => id), finished: true })
  const known = new Map([...decisions, ...ofBranches].map((row) => [row.id, row]))
  const prepared = own.map(
    ({ id, participant, gid, ageMs }): BranchWithDecision => ({
      id,
      participant,
      gid,
      ageMs: Math.round(ageMs),
      decision: known.get(id)?.decision ?? null,
    }),
  )
  return { decisions, prepared, known }
}

/** Returns the action that `twoPhase.recover` would take for each prepared transaction. Writes nothing. */
export async function previewRecovery(
  twoPhase: Pick<TwoPhase, 'prepared' | 'decisionStore'>,
  logId: string | undefined,
  inDoubtTimeoutMs: number,
) {
  const { branches, unreachable } = await twoPhase.prepared()
  const { prepared } = await readLog(twoPhase.decisionStore, logId, branches)
  const would = prepared.map((branch) => {
    const own = branches.filter(({ id }) => id === branch.id)
    if (branch.decision === null && mayStillDecide(own, inDoubtTimeoutMs))
      return { ...branch, action: 'wait' }
    return { ...branch, action: branch.decision === 'commit' ? 'commit' : 'roll back' }
  })
  return { would, unreachable }
}

async function describeOpen(
  { store }: BoundedReader,
  branches: readonly PreparedBranch[],
): Promise<UnfinishedTwoPhase[]> {
  const open: UnfinishedTwoPhase[] = []
  for (const log of await listLogs(store)) {
    const { prepared: own, known: decisions } = await readLog(store, log.id, branches, { limit: SHOWN_MAX })
    for (const id of new Set([...own.map((branch) => branch.id), ...decisions.keys()])) {
      const prepared = own.filter((branch) => branch.id === id)
      const preparedAt = [...new Set(prepared.map(({ participant }) => participant))]
      const { decision = null, participants = preparedAt, ageMs = 0, lostIn } = decisions.get(id) ?? {}
      open.push({
        id,
        log: log.name,
        decision,
        participants,
        preparedAt,
        ageMs: Math.round(Math.max(0, ageMs, ...prepared.map((branch) => branch.ageMs))),
        why: explain(decision, lostIn),
      })
    }
  }
  return open.sort((a, b) => b.ageMs - a.ageMs).slice(0, SHOWN_MAX)
}

function explain(decision: Decision | null, lostIn: readonly string[] | undefined): string {
  if (decision === null)
    return `The coordinator has not decided. Recovery rolls the transaction back once it is ${IN_DOUBT_MS / 1_000} seconds old.`
  return lostIn?.length
    ? `The transaction has committed, but was lost in ${lostIn.join(' and ')}. ` +
        'Repair the data, then run "holdfast two-phase forget".'
    : `The decision is to ${decision}, but some participants might not have applied it yet.`
}

export async function recoverTransaction(
  { store, participants = {} }: Context,
  log: string,
  id: string,
): Promise<ItemResult> {
  checkParticipants('createAdmin', participants, store)
  await using twoPhase = operatorsTwoPhase(store, participants, log, 'operator')
  const { waiting, pending, unreachable, lost } = await twoPhase.recover({ ids: [id] })
  if (lost[0] !== undefined) return { id, outcome: 'failed', reason: explain('commit', lost[0].lostIn) }
  if (waiting > 0)
    return {
      id,
      outcome: 'skipped',
      reason: `the coordinator might still commit or abort this transaction; retry in ${IN_DOUBT_MS / 1_000} seconds`,
    }
  const left = [...new Set([...pending.map(({ participant }) => participant), ...unreachable])]
  return left.length === 0
    ? { id, outcome: 'done', reason: null }
    : {
        id,
        outcome: 'unknown',
        reason: `could not finish the transaction on these participants: ${left.join(', ')}`,
      }
}
