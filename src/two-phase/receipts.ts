/**
 * The SQL statements of receipts. A receipt is a row that a branch inserts just before PREPARE, so it exists
 * if and only if the branch has committed. Only PostgreSQL prepares, so only PostgreSQL has receipts.
 */
import { type Sql, sql } from '../store/sql/sql.ts'
import type { Store } from '../store/store.ts'
import { definedLimits, type LogRequestLimits, readUrgently, type TransactionKey } from './decision-log.ts'

/** The receipts of one participant for one decision log. */
export interface Receipts {
  readonly store: Store
  readonly log: string
  readonly participant: string
}

/**
 * Returns the statement that inserts a receipt and returns the id of the database. It also makes PREPARE wait
 * for a synchronous standby, whatever the session's setting is.
 */
export function insertReceipt({ store, log, participant }: Receipts, key: TransactionKey): Sql {
  const { dialect, table } = store
  return sql`
    insert into ${table('two_phase_receipt')} (log, participant, begun_at_ms, id)
    values (${log}, ${participant}, ${key.begunAtMs}, ${key.id})
    returning ${dialect.databaseId} as database, ${dialect.forceDurableCommit} as durable`
}

export interface FoundReceipts {
  readonly ids: ReadonlySet<string>
  /** Older receipts were verified and deleted. */
  readonly prunedBeforeMs: number
  /** True if this database has ever committed a branch of this log and participant. */
  readonly hasAny: boolean
  readonly serverRun: number
}

/** Looks for the receipts of these transactions, in one snapshot. */
export async function findReceipts(
  receipts: Receipts,
  keys: readonly TransactionKey[],
  limits: LogRequestLimits,
): Promise<FoundReceipts> {
  const { dialect, table } = receipts.store
  const own = isOwn(receipts)
  const begunAtTimes = [...new Set(keys.map((key) => key.begunAtMs))]
  const [row] = await readUrgently<{
    ids: string | null
    before_ms: string | null
    has_any: boolean
    run: number
  }>(
    receipts.store,
    sql`
      select
        (
          select string_agg(id, ',')
          from ${table('two_phase_receipt')}
          where ${own}
            and ${dialect.isOneOf(sql.ident('begun_at_ms'), 'bigint', begunAtTimes)}
        ) as ids,
        (select before_ms from ${table('two_phase_pruned')} where ${own}) as before_ms,
        (select min(begun_at_ms) is not null from ${table('two_phase_receipt')} where ${own}) as has_any,
        ${dialect.serverRun} as run`,
    limits,
  )
  return {
    ids: new Set(row?.ids?.split(',')),
    prunedBeforeMs: Number(row?.before_ms ?? 0),
    hasAny: row?.has_any === true || row?.before_ms !== null,
    serverRun: Number(row?.run),
  }
}

/** Lists the receipts that precede `before`, newest first. */
export async function listReceipts(
  receipts: Receipts,
  before: TransactionKey,
  limit: number,
  limits: LogRequestLimits,
): Promise<TransactionKey[]> {
  const rows = await readUrgently<{ id: string; begun_at_ms: string }>(
    receipts.store,
    sql`
      select id, begun_at_ms
      from ${receipts.store.table('two_phase_receipt')}
      where ${isOwn(receipts)}
        and (begun_at_ms, id) < (${before.begunAtMs}, ${before.id})
      order by begun_at_ms desc, id desc
      limit ${limit}`,
    limits,
  )
  return rows.map((row) => ({ id: row.id, begunAtMs: Number(row.begun_at_ms) }))
}

/**
 * Deletes the receipts of transactions that began before `beforeMs`, and stores `beforeMs` in the same
 * transaction.
 */
export async function pruneReceipts(
  receipts: Receipts,
  beforeMs: number,
  limits: LogRequestLimits,
): Promise<void> {
  const { store, log, participant } = receipts
  await store.transaction(async (tx) => {
    await tx.execute(sql`
      insert into ${store.table('two_phase_pruned')} as pruned (log, participant, before_ms)
      values (${log}, ${participant}, ${beforeMs})
      on conflict (log, participant) do update
      set before_ms = greatest(pruned.before_ms, excluded.before_ms)`)
    await tx.execute(sql`
      delete from ${store.table('two_phase_receipt')}
      where ${isOwn(receipts)}
        and begun_at_ms < ${beforeMs}`)
  }, definedLimits(limits))
}

function isOwn({ log, participant }: Receipts): Sql {
  return sql`log = ${log} and participant = ${participant}`
}
