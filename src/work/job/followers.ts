/** The statements about the followers of a batch. See batch.ts. */
import { hiddenLimit, replanned, unindexed } from '../../store/sql/planner.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store, Transaction } from '../../store/store.ts'
import { isKindPaused } from '../rows/can-run.ts'
import { inIndex } from '../rows/conditions.ts'
import { REFUSED_START_PREFIX } from '../rows/refused-start.ts'
import type { WorkRow } from '../rows/rows.ts'

/** A place in a lane. */
export interface Cursor {
  readonly dueAtMs: number
  readonly place: number
}

export interface Follower extends Cursor, Pick<WorkRow, 'id' | 'incarnation' | 'input' | 'inputCheck'> {}

export interface Wanted {
  readonly leader: Pick<WorkRow, 'name' | 'priority' | 'context'>
  readonly count: number
  /** Earlier jobs are skipped, so that the statement does not read the dead index entries of the previous batches. */
  readonly from: Cursor
  readonly maxInputBytes: number
  readonly nowMs: number
}

export const START_OF_LANE: Cursor = { dueAtMs: 0, place: 0 }

interface Row extends Record<'incarnation' | 'input_check' | 'poll_at_ms' | 'place', unknown> {
  readonly id: string
  readonly input: string | null
}

/**
 * Marks the next due jobs as completed, and returns them in the order of their lane. They have the leader's priority and
 * context, and need nothing but their function. Jobs that another transaction has locked are skipped.
 */
export async function completeFollowers(tx: Transaction, wanted: Wanted): Promise<Follower[]> {
  const rows = await (tx.store.dialect.singleWriter
    ? completeOnSqlite(tx, wanted)
    : tx.query<Row>(callTake(tx.store, wanted)))
  const followers = rows.map((row) => ({
    id: row.id,
    incarnation: Number(row.incarnation),
    input: row.input,
    inputCheck: Number(row.input_check) as Follower['inputCheck'],
    dueAtMs: Number(row.poll_at_ms),
    place: Number(row.place),
  }))
  return followers.sort((a, b) => a.dueAtMs - b.dueAtMs || a.place - b.place)
}

/** The lane may be full of other tenants' jobs, so the search gives up after this many. */
function searchLimitOf(count: number): number {
  return 200 + 20 * count
}

/** The function `work_take` in migrations/3.postgres.ts does the same as `completeOnSqlite`. */
function callTake(store: Store, { leader, count, from, maxInputBytes, nowMs }: Wanted): Sql {
  const integer = (value: number) => sql`cast(${value} as integer)`
  return sql`/*NO LOAD BALANCE*/
    select id, incarnation, input, input_check, poll_at_ms, place
    from ${store.table('work_take')}(
      ${leader.name}, ${integer(2 * leader.priority)}, cast(${leader.context} as text),
      cast(${from.dueAtMs} as bigint), ${integer(from.place)}, cast(${nowMs} as bigint),
      ${integer(count)}, ${integer(searchLimitOf(count))}, ${integer(maxInputBytes)}
    )`
}

async function completeOnSqlite(
  tx: Transaction,
  { leader, count, from, maxInputBytes, nowMs }: Wanted,
): Promise<Row[]> {
  const { store } = tx
  const heads = sql`
    select *
    from ${store.table('work')}
    where name = ${leader.name}
      and urgency = ${2 * leader.priority}
      and (poll_at_ms, place) >= (${from.dueAtMs}, ${from.place})
      and poll_at_ms <= ${nowMs}
      and ${inIndex('urgency')}
    order by poll_at_ms, place
    ${hiddenLimit(searchLimitOf(count))}`
  const rows = await tx.query<Row>(sql`
    select id, incarnation, input, input_check, poll_at_ms, place
    from (${heads}) as head
    where epoch = 0 and events = 0 and kind = 'job' and parent_id is null and deadline_at_ms is null and is_behind is null
      and coalesce(dedup, 'unique') = 'unique'
      and context is ${leader.context}
      and coalesce(length(cast(input as blob)), 0) <= ${maxInputBytes}
      and coalesce(instr(input, ${REFUSED_START_PREFIX}), 0) <> 1
      and not ${isKindPaused(store, sql`${leader.name}`)}
    limit ${count}`)
  if (rows.length === 0) return rows
  await tx.execute(sql`
    update ${store.table('work')}
    set phase = 'completed', begun = 1, is_ready = 0, due_at_ms = null, claimed_at_ms = ${nowMs}, ended_at_ms = ${nowMs}
    where ${isAmong(store, rows)}`)
  return rows
}

/** Raises the epochs, so that these jobs neither follow nor lead again. Skips those that another batch has taken. */
export async function separateFollowers(store: Store, followers: readonly Follower[]): Promise<void> {
  const { table, dialect } = store
  const untouched = sql`
    select id
    from ${table('work')}
    where ${isAmong(store, followers)}
      and ${unindexed(sql`epoch = 0 and ended_at_ms is null`)}
    ${dialect.forUpdate({ skipLocked: dialect.skipLocked })}`
  const statement = sql`update ${table('work')} set epoch = 1, begun = 1 where id in (${untouched})`
  await store.autocommitExecute(replanned(statement), { urgent: true })
}

function isAmong({ dialect }: Store, jobs: readonly { readonly id: string }[]): Sql {
  return dialect.isOneOf(
    sql`id`,
    'text',
    jobs.map(({ id }) => id),
  )
}
