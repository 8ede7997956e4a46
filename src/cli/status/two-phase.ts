import { type Store, sql } from '../../store/index.ts'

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
