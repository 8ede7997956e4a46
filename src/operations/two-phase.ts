import { type Store, sql } from '../store/index.ts'
import { parseGid } from '../two-phase/gid.ts'
import { createTwoPhase } from '../two-phase/index.ts'
import { listDecisions } from '../two-phase/log.ts'
import type { ItemResult, OpenTransaction, TwoPhaseView } from './model.ts'
import type { Context, Reader } from './reader.ts'

export interface TwoPhaseStatus {
  /** The `name` given to createTwoPhase. */
  readonly log: string
  /** Decisions that a participant has not carried out, as far as recovery knows. */
  readonly open: number
  readonly oldestAgeMs: number
}

export interface PreparedStatus {
  /** Prepared transactions of Holdfast in this database that belong to this role. */
  readonly count: number
  readonly oldestAgeMs: number
}

export async function readTwoPhase(store: Store): Promise<TwoPhaseStatus[]> {
  const rows = await store.read<{ log: string; open: unknown; oldest: unknown }>(
    sql`select l.name as log, count(d.id) as open, max(${store.dialect.nowMs} - d.decided_at_ms) as oldest
      from ${store.table('two_phase_log')} as l left join ${store.table('two_phase')} as d on d.log = l.id and d.finished_at_ms is null
      group by l.name order by l.name`,
  )
  return rows.map((row) => ({
    log: row.log,
    open: Number(row.open),
    oldestAgeMs: Math.max(0, Number(row.oldest ?? 0)),
  }))
}

export async function readPrepared({ prepared }: Store): Promise<PreparedStatus> {
  const [oldest, ...others] = (await prepared?.list('holdfast:')) ?? []
  return oldest === undefined
    ? { count: 0, oldestAgeMs: 0 }
    : { count: 1 + others.length, oldestAgeMs: Math.round(oldest.ageMs) }
}

const SHOWN_MAX = 1_000

/** Asks the participants first, so that no transaction stays open while one of them is silent. */
export async function readTransactions({
  store,
  participants,
  read,
  statementTimeoutMs,
}: Context): Promise<TwoPhaseView | null> {
  const unreachable: string[] = []
  const lists = await Promise.all(
    Object.entries(participants ?? { 'this database': store }).map(([name, { prepared }]) =>
      prepared?.list('holdfast:', { timeoutMs: statementTimeoutMs }).catch(() => void unreachable.push(name)),
    ),
  )
  const shares = lists
    .flatMap((list = []) => list)
    .flatMap(({ gid, ageMs }) => {
      const parsed = parseGid(gid)
      return parsed === undefined ? [] : [{ ...parsed, ageMs }]
    })
  const transactions = await read('two-phase', (reader) => describeOpen(reader, shares))
  return transactions && { transactions, unreachable, canRecover: participants !== undefined }
}

async function describeOpen(
  { store }: Reader,
  shares: readonly { log: string; id: string; participant: string; ageMs: number }[],
): Promise<OpenTransaction[]> {
  const open: OpenTransaction[] = []
  for (const log of await store.read<{ name: string; id: string }>(
    sql`select name, id from ${store.table('two_phase_log')}`,
  )) {
    const own = shares.filter((share) => share.log === log.id)
    const ids = own.map(({ id }) => id)
    const rows = [
      ...(await listDecisions(store, log.id, { limit: SHOWN_MAX })),
      ...(await listDecisions(store, log.id, { ids, finished: true })),
    ]
    const decisions = new Map(rows.map((row) => [row.id, row]))
    for (const id of new Set([...ids, ...decisions.keys()])) {
      const prepared = own.filter((share) => share.id === id)
      const preparedAt = [...new Set(prepared.map(({ participant }) => participant))]
      const { decision = null, participants = preparedAt, ageMs = 0 } = decisions.get(id) ?? {}
      open.push({
        id,
        log: log.name,
        decision,
        participants,
        preparedAt,
        ageMs: Math.round(Math.max(0, ageMs, ...prepared.map((share) => share.ageMs))),
        why:
          decision === null
            ? 'The coordinator has not decided. Recovery rolls the transaction back once it is 15 seconds old.'
            : `The decision is to ${decision}, and not every participant is known to have carried it out.`,
      })
    }
  }
  return open.sort((a, b) => b.ageMs - a.ageMs).slice(0, SHOWN_MAX)
}

export async function recoverTransaction(
  { store, participants = {} }: Context,
  log: string,
  id: string,
): Promise<ItemResult> {
  await using twoPhase = createTwoPhase(store, { participants, name: log, owner: 'operator' })
  const { waiting, pending, unreachable } = await twoPhase.recover({ ids: [id] })
  if (waiting > 0)
    return { id, outcome: 'skipped', reason: 'its coordinator may still decide; retry in 15 seconds' }
  const left = [...new Set([...pending.map(({ participant }) => participant), ...unreachable])]
  return left.length === 0
    ? { id, outcome: 'done', reason: null }
    : { id, outcome: 'unknown', reason: `could not settle it at ${left.join(', ')}` }
}
