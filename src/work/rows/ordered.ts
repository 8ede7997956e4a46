/**
 * Ordered jobs: the jobs of one key run one at a time, in the order of `order_number` and `place`.
 *
 * The column `is_behind` has the state of such a job:
 * - 1: it waits *behind* another job. It has no due time, so no poll and no claim reads it, in any release.
 * - 0: it has its key's *turn*, and is an ordinary job. It keeps the turn through its retries and its `onFailure`.
 * - null: it has finished, and its turn has been passed on. Jobs that are not ordered have null too.
 *
 * Every job starts behind, because a start cannot see a job that ends while its transaction is open, and must not
 * lock one. It leaves a *mark* instead: `is_unseen`. A job that has finished with the turn is a mark as well, so no way
 * of ending a job needs to know of the order. The poll finds marks, and a runner then gives the turn to the first job
 * of each marked key, unless a job still has it. See claim/turns.ts.
 *
 * The statement that completes a job usually passes the turn itself, and leaves no mark. See claim/successors.ts.
 *
 * Invariants:
 * - Only the holder of the kind's lock gives a free turn, and a completion moves a turn in one commit. So whoever has
 *   the lock and sees no job with the turn knows that there is none.
 * - A mark is removed only by a transaction that has read the key's jobs after it locked the mark.
 * - Whoever deletes a mark moves it to the key's first job.
 * - A start from SQL or Python has no key until a runner carries it out. So no job gets a turn while its kind has an
 *   older request.
 */
import { unindexed } from '../../store/sql/planner.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import { NOW_MS, NOW_US } from '../../store/sql/store-time.ts'
import type { Store, Transaction } from '../../store/store.ts'
import { execute, query, type Steps } from '../../store/transaction/steps.ts'
import { columns } from './columns.ts'
import { inIndex } from './conditions.ts'
import type { NewItem } from './rows.ts'

/** Returns the SQL after FROM for the unfinished ordered jobs of a key, as `q`. */
export function lineOf({ table }: Store, name: string | Sql, key: Sql): Sql {
  return sql`${table('work')} as q where q.name = ${name} and q.work_key = ${key} and ${inIndex('line')}`
}

/** Ends a query over `lineOf`. It then finds the job with the turn, or else the job that gets it next. */
export const FIRST_IN_LINE = sql.raw('order by q.is_behind, q.order_number, q.place limit 1')

/** Returns the SQL after FROM for the marks of a kind. */
export function marksOf({ table }: Store, name: string | Sql): Sql {
  return sql`${table('work')} where name = ${name} and ${inIndex('marks')}`
}

/** Returns the condition that the job `s`, the first in its line, may get the turn. */
export function mayGetTurn(store: Store): Sql {
  const oldestRequest = sql`
    select ${OF_REQUEST.number}
    from ${store.table('work_request')} as r
    where r.name = s.name
    order by r.number
    limit 1`
  return unindexed(sql`
    s.is_behind = 1 and s.ended_at_ms is null and coalesce(s.order_number < (${oldestRequest}), true)`)
}

/** The assignments that give a job the turn. It is due behind the jobs of other keys, so that the keys alternate. */
export function setTurn({ dialect }: Store): Sql {
  return sql`is_behind = 0, is_unseen = 0, due_at_ms = ${dialect.nowMs}`
}

/** The assignments that put a job in its line, and mark it. */
export const SET_BEHIND = sql.raw('is_behind = 1, is_unseen = 1, events = 0, due_at_ms = null')

/** The columns that a DELETE must return for `moveMarks`. */
export const DELETED_MARK = sql`name, case when ${inIndex('marks')} then work_key end as marked_key`

export interface DeletedMark {
  readonly name: string
  readonly marked_key: string | null
}

/** Marks the first job of each key whose mark was deleted. Skips locked rows, which a runner's sweep finds later. */
export function* moveMarks(tx: Transaction, deleted: readonly DeletedMark[]): Steps<void> {
  const { store } = tx
  const keys = deleted.flatMap(({ name, marked_key }) => (marked_key === null ? [] : [[name, marked_key]]))
  if (keys.length === 0) return
  const firstJobs = sql`
    select (select q.id from ${lineOf(store, sql`g.name`, sql`g.work_key`)} ${FIRST_IN_LINE})
    from ${store.dialect.rowsAs('g', columns('name work_key'), keys)}`
  const unlocked = sql`
    select id
    from ${store.table('work')}
    where id in (${firstJobs})
      and ${unindexed(sql`is_behind = 1`)}
    ${store.dialect.forUpdate({ skipLocked: store.dialect.skipLocked })}`
  yield* execute(tx, sql`update ${store.table('work')} set is_unseen = 1 where id in (${unlocked})`)
}

/** The `number` of a request is its time in microseconds. If SQLite has stored the request, it is only a count. */
const IS_COUNTED = 'number < 2000000000'

/** The `order_number` and the `place` of the job that a row of `work_request` asks for. */
export const OF_REQUEST = {
  number: sql.raw(`case when ${IS_COUNTED} then requested_at_ms * 1000 else number end`),
  place: sql.raw(`case when ${IS_COUNTED} then number else 0 end`),
}

/**
 * Returns the `order_number` of a job that starts now. It is the time in microseconds, so that it can be compared with
 * that of a request. It must also exceed the key's other numbers, even if the clock was set back. On PostgreSQL, the
 * trigger `work_renumber` sees to that at the commit.
 */
export function nextOrderNumber(store: Store, name: string | Sql, key: Sql): Sql {
  if (!store.dialect.singleWriter) return sql.raw(`(select ${NOW_US})`)
  const last = sql`
    select q.order_number + 1
    from ${lineOf(store, name, key)} and q.is_behind = 1
    order by q.order_number desc
    limit 1`
  return sql`max(${sql.raw(NOW_MS.sqlite)} * 1000, coalesce((${last}), 0))`
}

/**
 * Fixes the order of jobs that start together, because they may be inserted in another order, or by several
 * statements. One mark for each key is enough, if its job is sure to be inserted.
 */
export function* inOrder(tx: Transaction, items: readonly NewItem[]): Steps<readonly NewItem[]> {
  const [first] = items
  if (first === undefined || items.length === 1 || !items.every(({ order }) => order?.number === null))
    return items
  const { store } = tx
  const keys = [...new Set(items.map(({ key }) => key))].map((key) => [key])
  const [next] = yield* query<{ number: unknown }>(
    tx,
    sql`
      select max(${nextOrderNumber(store, first.name, sql`g.work_key`)}) as number
      from ${store.dialect.rowsAs('g', columns('work_key'), keys)}`,
  )
  const marked = new Set<string | null>()
  return items.map((item, place) => {
    const order = { number: Number(next?.number), isUnseen: !marked.has(item.key) }
    if (!item.isNamed && item.uniqueKey === null) marked.add(item.key)
    return { ...item, place, order }
  })
}
