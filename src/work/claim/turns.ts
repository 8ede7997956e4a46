/** The statements with which a runner gives ordered jobs their turns. rows/ordered.ts has the rules. */
import { hash } from 'node:crypto'
import { byIndex, constantLimit, PLAN_BY_INDEX, unindexed } from '../../store/sql/planner.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store, Transaction } from '../../store/store.ts'
import { columns } from '../rows/columns.ts'
import { inIndex } from '../rows/conditions.ts'
import { selectHeldWork } from '../rows/holders.ts'
import { FIRST_IN_LINE, lineOf, marksOf, mayGetTurn, setTurn } from '../rows/ordered.ts'
import { wakeRunner } from '../rows/wake-runners.ts'

const BATCH = 1_000

interface JobOfKey {
  readonly id: string
  readonly work_key: string
}

interface Mark extends JobOfKey {
  readonly key_rate: unknown
}

/**
 * Visits the marked keys of a kind once, and gives each free turn to the key's first job. A key with many marks gets
 * only one batch, so that it does not delay the others.
 */
export async function giveTurns(store: Store, name: string, signal: AbortSignal): Promise<void> {
  for (let afterKey: string | undefined = ''; afterKey !== undefined && !signal.aborted;) {
    const from: string = afterKey
    const { marks, hasChanged } = await underLock(store, name, (tx) => visitMarks(tx, name, from))
    if (hasChanged) wakeRunner(store, name)
    afterKey = marks.length === BATCH ? marks.at(-1)?.work_key : undefined
  }
}

async function visitMarks(tx: Transaction, name: string, afterKey: string) {
  const { store } = tx
  const marks = await tx.query<Mark>(sql`
    select id, work_key, key_rate
    from ${marksOf(store, name)} and work_key > ${afterKey}
    order by work_key
    ${constantLimit(BATCH)}
    ${store.dialect.forUpdate({ skipLocked: store.dialect.skipLocked })}`)
  if (marks.length === 0) return { marks, hasChanged: false }
  const keys = [...new Set(marks.map(({ work_key }) => work_key))].map((key) => [key])
  const next = await tx.query<JobOfKey>(
    selectNext(store, name, store.dialect.rowsAs('g', columns('work_key'), keys)),
  )
  // An older request may have become a job since that statement. Only one snapshot is sure to see it as either.
  const isStillFirst = sql`s.id = (select q.id from ${lineOf(store, sql`s.name`, sql`s.work_key`)} ${FIRST_IN_LINE})`
  const isNext = sql`${mayGetTurn(store)} and ${unindexed(isStillFirst)}`
  const given = new Set(await updateUnlocked(tx, next, isNext, setTurn(store)))
  // A key keeps its marks if its first job is locked, or must wait for an older request or job.
  const postponed = new Set(next.filter(({ id }) => !given.has(id)).map(({ work_key }) => work_key))
  const seen = marks.filter(({ id, work_key }) => !given.has(id) && !postponed.has(work_key))
  await updateUnlocked(tx, seen, sql`true`, UNMARK)
  await wakeThrottled(tx, name, marks)
  return { marks, hasChanged: given.size + seen.length > 0 }
}

/** A start may have raised the rate of its key, and no claim sees a job that is behind. See throttled.ts. */
async function wakeThrottled(tx: Transaction, name: string, marks: readonly Mark[]): Promise<void> {
  const { store } = tx
  const keys = marks.filter(({ key_rate }) => key_rate !== null).map(({ work_key }) => [work_key])
  if (keys.length === 0) return
  const first = sql`
    select case when q.is_ready = 2 then q.id end
    from ${lineOf(store, name, sql`g.work_key`)}
    ${FIRST_IN_LINE}`
  const jobs = await tx.query<{ id: string | null }>(
    sql`select (${first}) as id from ${store.dialect.rowsAs('g', columns('work_key'), keys)}`,
  )
  const throttled = jobs.flatMap(({ id }) => (id === null ? [] : { id }))
  await updateUnlocked(tx, throttled, sql`true`, sql`is_ready = 1`)
}

const UNMARK = sql.raw(`
  is_unseen = 0,
  is_behind = case when ended_at_ms is null or held_epoch is not null then is_behind end`)

/** Selects the first job of each key in the table `g`, unless a job of that key has the turn. */
function selectNext(store: Store, name: string, keys: Sql): Sql {
  const next = sql`
    select case when q.is_behind = 1 then q.id end
    from ${lineOf(store, name, sql`g.work_key`)}
    ${FIRST_IN_LINE}`
  return sql`
    select id, work_key
    from (select (${next}) as id, g.work_key from ${keys}) as first_jobs
    where id is not null`
}

/** Updates those of the jobs that meet `condition` as `s`, and returns their ids. Skips locked rows. */
async function updateUnlocked(
  tx: Transaction,
  jobs: readonly Pick<JobOfKey, 'id'>[],
  condition: Sql,
  assignments: Sql,
): Promise<string[]> {
  if (jobs.length === 0) return []
  const { table, dialect } = tx.store
  const ids = jobs.map(({ id }) => id)
  const unlocked = sql`
    select id
    from ${table('work')} as s
    where ${dialect.isOneOf(sql`id`, 'text', ids)}
      and ${condition}
    ${dialect.forUpdate({ skipLocked: dialect.skipLocked })}`
  const rows = await tx.query<{ id: string }>(
    sql`update ${table('work')} set ${assignments} where id in (${unlocked}) returning id`,
  )
  return rows.map(({ id }) => id)
}

const CHECKED_KEYS_MAX = 200

/**
 * Marks the keys whose turn is free. That is needed only if a mark was deleted and not moved, because the previous
 * release has deleted it, or the next job was locked. Checks a limited number of keys after `afterKey`, and
 * returns the key after which the next call continues.
 */
export async function markFreeTurns(store: Store, name: string, afterKey: string): Promise<string> {
  const keyAfter = (key: string | Sql) => sql`(
    select work_key
    from ${store.table('work')}
    where name = ${name} and work_key > ${key} and ${inIndex('line')}
    order by work_key
    limit 1
  )`
  const rows = await store.read<{ id: string | null; last_key: string | null }>(
    byIndex(sql`
      with recursive keys as (
        select ${keyAfter(afterKey)} as work_key, 1 as n
        union all
        select ${keyAfter(sql`keys.work_key`)}, n + 1
        from keys
        where work_key is not null and n < ${CHECKED_KEYS_MAX}
      )
      select free.id, walked.last_key
      from (select max(work_key) as last_key from keys where n = ${CHECKED_KEYS_MAX}) as walked
      left join (${selectNext(store, name, sql`keys as g`)}) as free on true`),
  )
  const free = rows.flatMap(({ id }) => (id === null ? [] : { id }))
  if (free.length > 0) {
    await underLock(store, name, (tx) => updateUnlocked(tx, free, sql`true`, sql`is_unseen = 1`))
    wakeRunner(store, name)
  }
  return rows[0]?.last_key ?? ''
}

/**
 * Puts the jobs in line that were started before their kind was ordered. Those that have begun all get the turn, so
 * the others wait for them. A job stays as it is if it has no key, or if its delay has not passed.
 */
export async function adoptUnordered(store: Store, name: string): Promise<void> {
  const { table, dialect } = store
  const isUnordered = unindexed(sql`
    order_number is null and work_key > '' and coalesce(dedup, 'unique') = 'unique' and ended_at_ms is null`)
  const ofKind = sql`select id from ${table('work')} where name = ${name} and ${isUnordered}`
  const hasTurn = sql`begun = 1 or events > 0`
  const adopt = sql`
    order_number = started_at_ms * 1000,
    is_behind = case when ${hasTurn} then 0 else 1 end,
    is_unseen = case when ${hasTurn} then 0 else 1 end,
    due_at_ms = case when ${hasTurn} then due_at_ms end`
  const searches = [
    selectHeldWork(store, sql`id`, sql`name = ${name} and ${isUnordered}`),
    sql`${ofKind} and ${inIndex('poll')} and ${unindexed(sql`begun = 1`)}`,
    sql`${ofKind} and ${inIndex('poll')} and poll_at_ms <= (select ${dialect.nowMs}) order by poll_at_ms`,
  ]
  for (const search of searches)
    for (let count = BATCH; count === BATCH;) {
      const jobs = await store.read<JobOfKey>(byIndex(sql`${search} ${constantLimit(BATCH)}`))
      if (jobs.length === 0) break
      const adopted = await underLock(store, name, (tx) => updateUnlocked(tx, jobs, isUnordered, adopt))
      count = adopted.length === 0 ? 0 : jobs.length
    }
}

/** Runs `work` under the lock of a kind's turns. Its statements never wait for a row, and see all earlier turns. */
function underLock<T>(store: Store, name: string, work: (tx: Transaction) => Promise<T>): Promise<T> {
  const lock = store.dialect.lockIds?.([hash('sha256', `holdfast turns\n${name}`, 'buffer').readBigInt64BE()])
  return store.transaction(
    async (tx) => {
      const locked =
        lock && tx.query(sql`select ${sql.raw(PLAN_BY_INDEX)} as settings, count(*) from (${lock}) as locked`)
      return (await Promise.all([locked, work(tx)]))[1]
    },
    { isolation: 'read-committed', urgent: true, isPipelined: true },
  )
}
