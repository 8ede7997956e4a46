/** Erases work items, and the copies of their data: in children, parents, barriers, results of `once`, messages and the audit log. */

import { shellOption } from '../../core/text/shell-word.ts'
import { eraseResultsOfWork, findResultsOfWork } from '../../primitives/idempotency/results-of-work.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Transaction } from '../../store/store.ts'
import { currentState } from '../../work/rows/current-state.ts'
import { REFUSED_START_PREFIX } from '../../work/rows/refused-start.ts'
import { hasAncestor } from '../../work/rows/removal.ts'
import { ERASED_REASON } from '../../work/rows/rows.ts'
import { endOfChild } from '../../work/rows/signals.ts'
import { WORK_STATES } from '../../work/rows/states.ts'
import type { EraseFilter } from '../model/actions.ts'
import type { ItemResult } from '../model.ts'
import type { Caller } from './erase-caller.ts'
import { eraseMessages, refusalsOf, type StoredMessage } from './erase-messages.ts'
import { barriersOf, eraseBarriers, messagesOf } from './erase-saga-copies.ts'
import type { Item } from './items.ts'

interface Found extends Record<'parent_id' | 'obstacle', string | null> {
  readonly id: string
  readonly incarnation: unknown
  readonly parent_incarnation: unknown
  /** 1 if the item has an obstacle that lasts until the caller of the erasure has finished. */
  readonly awaits_caller: unknown
}

interface SelectedWork {
  /** The ids of all items that the filter has found, including those that are kept. */
  readonly ids: readonly string[]
  readonly items: readonly Item[]
  readonly refused: readonly ItemResult[]
  readonly warnings: readonly string[]
}

const ITEM_PREFIX = 'work '
/** Replaces the incarnation if the item itself is not in this database. */
const ABSENT = 'absent'

export async function selectWork(
  tx: Transaction,
  filter: EraseFilter,
  { lineage }: Caller,
): Promise<SelectedWork> {
  const { workId, workKey, subject } = filter
  // A worker can turn a start request into a work item at any time. Read the requests before the items, so
  // that such a start is not missed.
  const refused = workId === undefined ? [] : await refuseRequested(tx, workId)
  const warnings = (workKey ?? subject) === undefined ? [] : await describeKeyless(tx)
  const family = await findFamily(tx, filter, lineage)
  const items: Item[] = []
  const absent = workId === undefined || family.has(workId) ? [] : [workId]
  const messages = await messagesOf(tx, [...family.keys(), ...absent])
  const waiting = withUnfinished(messages)
  for (const { id, incarnation, parent_id, ...item } of family.values()) {
    const obstacle = item.obstacle ?? (waiting.has(id) ? 'has an unfinished message' : null)
    if (obstacle === null) items.push([ITEM_PREFIX + id, String(incarnation)])
    else if (Number(item.awaits_caller) === 1)
      warnings.push(
        `${id}: keeps its data, because it cannot finish before this erasure; erase it afterwards, or let it expire`,
      )
    else refused.push({ id: ITEM_PREFIX + id, outcome: 'skipped', reason: obstacle })
    if (obstacle === null && parent_id !== null && !family.has(parent_id))
      warnings.push(`${parent_id}: keeps its own data, but cannot be retried without its child ${id}`)
  }
  if (absent.some((id) => !waiting.has(id)) && (messages.length > 0 || (await hasRecords(tx, absent)))) {
    items.push([ITEM_PREFIX + workId, ABSENT])
    warnings.push(
      `${workId}: is not in this database; if it has not finished, its steps here cannot be compensated`,
    )
  }
  warnings.push(...(await describeUnreached(tx, filter, [...family.values()])))
  return {
    ids: [...family.keys(), ...absent],
    items,
    refused: [...refused, ...refusalsOf(messages)],
    warnings,
  }
}

/** Names an item with one of these subjects or ids that can still run, and does not wait for the caller. */
export async function findUnfinished(
  tx: Transaction,
  { subjects, ids }: Record<'subjects' | 'ids', readonly string[]>,
  { lineage }: Caller,
): Promise<string | undefined> {
  const found = [
    ...(await readWork(tx, sql`${among(tx, 'subject', subjects)} and subject is not null`, lineage)),
    ...(await readWork(tx, among(tx, 'id', ids), lineage)),
  ].find((item) => item.obstacle !== null && Number(item.awaits_caller) === 0)
  return found && ITEM_PREFIX + found.id
}

async function hasRecords(tx: Transaction, ids: readonly string[]): Promise<boolean> {
  for (const find of [findResultsOfWork, barriersOf, auditsOf])
    if ((await find(tx, ids)).length > 0) return true
  return false
}

/**
 * Reports the id as skipped if SQL or Python code has requested its start and no worker has created the work
 * item yet. Such a request is unfinished work, so it cannot be erased.
 */
async function refuseRequested(tx: Transaction, id: string): Promise<ItemResult[]> {
  const requests = await tx.query(
    sql`select 1 from ${tx.store.table('work_request')} where coalesce(id, request_id) = ${id} limit 1`,
  )
  return requests.map(() => ({
    id: ITEM_PREFIX + id,
    outcome: 'skipped',
    reason: 'waits for a worker to start it',
  }))
}

/**
 * Returns warnings about inputs that cannot be found by key or subject: start requests that are pending or were
 * rejected. Both are only computed after a worker has validated the input.
 */
async function describeKeyless(tx: Transaction): Promise<string[]> {
  const { table } = tx.store
  const requested = await tx.query<{ name: string }>(
    sql`select distinct name from ${table('work_request')} order by name`,
  )
  // A rejected start has no delay, never waits and never completes, so the index of states skips most rows.
  const states = WORK_STATES.filter((state) => !['scheduled', 'waiting', 'completed'].includes(state))
  const refused = await tx.query<{ name: string }>(sql`
    select distinct name
    from ${table('work')}
    where state in (${sql.raw(states.map((state) => `'${state}'`).join(', '))})
      and input like ${`${REFUSED_START_PREFIX}%`}
    order by name`)
  return [
    ...requested.map(
      ({ name }) => `${name}: requested starts have no key yet; erase again after a worker has run them`,
    ),
    ...refused.map(
      ({ name }) =>
        `${name}: rejected starts have no key; find them among the failed work, and pass each id as --work-id`,
    ),
  ]
}

/**
 * Returns the ids of the work items that have an unfinished message. They must keep their data, because the
 * message may be a compensation, whose handler needs the result of the original step.
 */
function withUnfinished(messages: readonly StoredMessage[]): Set<string | undefined> {
  return new Set(messages.filter(({ obstacle }) => obstacle !== undefined).map(({ workId }) => workId))
}

/**
 * Describes the copies of the data that this erasure cannot find. Copies are stored under the item's id, and
 * only the item's own row links that id to its key.
 */
async function describeUnreached(
  tx: Transaction,
  { workKey, subject }: EraseFilter,
  work: readonly Found[],
): Promise<string[]> {
  const { table, dialect } = tx.store
  // Find the items that may have left data in other databases. The journal cannot say for certain: it does
  // not record which database a transaction step used, or whether a plain step called a participant (as
  // `callStep` and `holdfast serve` do). Completed jobs are always included, because a job that succeeds at
  // its first attempt has no call in the journal.
  const isFound = dialect.isOneOf(
    sql`id`,
    'text',
    work.map(({ id }) => id),
  )
  const callers = await tx.query<{ id: string }>(sql`
    select id
    from ${table('work')} as s
    where ${isFound}
      and (
        (s.kind = 'job' and s.phase = 'completed')
        or exists (
          select 1
          from ${table('work_call')} as c
          where c.incarnation = s.incarnation
            and c.kind in ('step', 'http', 'thrift', 'tcc', 'message', 'transaction', 'two-phase')
        )
      )
    order by id`)
  const lines = callers.map(
    ({ id }) =>
      `${id}: if its steps ran in other databases, run "holdfast erase ${shellOption('work-id', id)}" in each`,
  )
  if ((workKey ?? subject) === undefined) return lines
  const sought = workKey === undefined ? `the subject "${subject}"` : `the key "${workKey}"`
  const found =
    work.length === 0
      ? `no work in this database has ${sought}`
      : `${sought} finds only the work that this database still has`
  return [
    ...lines,
    `${found}; for the step results and messages of work that has expired or is in another database, pass its id as --work-id`,
  ]
}

/** Finds the matching work items and their descendants, because a parent passes its data to its children. */
async function findFamily(
  tx: Transaction,
  filter: EraseFilter,
  lineage: Caller['lineage'],
): Promise<Map<string, Found>> {
  const read = (where: Sql) => readWork(tx, where, lineage)
  const { workId: id, workKey: key, subject } = filter
  const family = new Map<string, Found>()
  // Each search repeats the condition of its partial index.
  const childrenOf = (ids: readonly string[]) => read(sql`${among(tx, 'parent_id', ids)} and parent_id > ''`)
  const withKey = (column: Sql, value: string) =>
    read(sql`${column} = ${value} and ${column} > '' and ${isOfKinds(tx, 'name', filter)}`)
  let found = [
    ...(id === undefined ? [] : [...(await read(sql`id = ${id}`)), ...(await childrenOf([id]))]),
    ...(key === undefined
      ? []
      : [...(await withKey(sql`work_key`, key)), ...(await withKey(sql`dedup_key`, key))]),
    ...(subject === undefined ? [] : await read(sql`subject = ${subject}`)),
  ]
  while (found.length > 0) {
    for (const item of found) family.set(item.id, item)
    const ids = found.map((item) => item.id)
    found = (await childrenOf(ids)).filter((item) => !family.has(item.id))
  }
  return family
}

/** Returns the ids of the items that it has erased. */
export async function eraseWork(tx: Transaction, items: readonly Item[]): Promise<string[]> {
  if (items.length === 0) return []
  const { table, dialect } = tx.store
  const seen = new Map(items.map(([id, incarnation]) => [id.slice(ITEM_PREFIX.length), incarnation]))
  const withAncestors = (ids: readonly string[]): Sql => sql`id in (
    with recursive above as (
      select id, parent_id, parent_incarnation
      from ${table('work')}
      where ${among(tx, 'id', ids)}
      union
      select p.id, p.parent_id, p.parent_incarnation
      from above
      join ${table('work')} as p on p.id = above.parent_id and p.incarnation = above.parent_incarnation
    )
    select id
    from above
  )`
  // Lock the ancestors too, because a concurrent retry of an ancestor would need the data that is being
  // erased. A retry takes the same row lock.
  await tx.query(sql`
    select 1
    from ${table('work')}
    where ${withAncestors([...seen.keys()])}
    order by id
    ${dialect.forUpdate()}`)
  const present = await readWork(tx, among(tx, 'id', [...seen.keys()]))
  const messages = await messagesOf(tx, [...seen.keys()])
  for (const id of withUnfinished(messages)) seen.delete(id ?? '')
  const work = present.filter(
    (item) => item.obstacle === null && String(item.incarnation) === seen.get(item.id),
  )
  const ids = [...seen.keys()].filter(
    (id) => work.some((item) => item.id === id) || !present.some((item) => item.id === id),
  )
  if (ids.length === 0) return []
  const isOwn = dialect.isOneOf(
    sql`incarnation`,
    'bigint',
    work.map((item) => Number(item.incarnation)),
  )
  const audits = among(tx, 'id', await auditsOf(tx, ids))
  const statements = [
    sql`update ${table('work')} set is_erased = 1 where ${withAncestors(ids)} and ended_at_ms is not null`,
    sql`
      update ${table('work')}
      set input = null,
        output = null,
        progress = null,
        context = null,
        trace = null,
        reason = ${ERASED_REASON},
        cause = null
      where ${among(tx, 'id', ids)}
        and ${isOwn}`,
    sql`
      update ${table('work_call')}
      set result = null,
        error = null,
        failure = null,
        failed_attempts = null
      where ${isOwn}`,
    sql`update ${table('work_signal')} set payload = null, refusal = null where ${isOwn}`,
    ...work.flatMap(({ id, incarnation, parent_incarnation: parent }) =>
      parent === null
        ? []
        : [
            sql`
              update ${table('work_signal')}
              set payload = null
              where incarnation = ${Number(parent)}
                and name = ${endOfChild(Number(incarnation))}`,
            sql`
              update ${table('work_call')}
              set result = null, error = null, failure = null
              where incarnation = ${Number(parent)}
                and kind = 'child'
                and substr(${id}, length(${id}) - length(step)) = '/' || step`,
          ],
    ),
    sql`update ${table('audit')} set sent = null, selection = null where ${audits}`,
  ]
  for (const statement of statements) await tx.execute(statement)
  await eraseBarriers(tx, ids)
  await eraseResultsOfWork(tx, ids)
  await eraseMessages(
    tx,
    messages.filter(({ workId }) => ids.includes(workId ?? '')),
  )
  return ids.map((id) => ITEM_PREFIX + id)
}

/** `parent_id` is null if the parent has been deleted, even if a later saga has its id. */
function readWork(tx: Transaction, where: Sql, lineage: Caller['lineage'] = []): Promise<Found[]> {
  // A finished item keeps its data for as long as any of its ancestors is unfinished.
  const awaitsCaller =
    lineage.length === 0
      ? sql`1 = 0`
      : sql`${among(tx, 'id', lineage)} or (
          ended_at_ms is not null and (
            ${among(tx, 'parent_id', lineage)}
            or ${hasAncestor(tx.store, sql`s`, among(tx, 'parent_id', lineage))}
          )
        )`
  return tx.query<Found>(sql`
    select
      id, incarnation, parent_incarnation,
      case when ${hasAncestor(tx.store, sql`s`, sql`1 = 1`)} then parent_id end as parent_id,
      case
        when ended_at_ms is null then 'is ' || ${currentState(tx.store)}
        when ${hasAncestor(tx.store, sql`s`, sql`ended_at_ms is null`)} then 'belongs to an unfinished saga'
      end as obstacle,
      case when ${awaitsCaller} then 1 else 0 end as awaits_caller
    from ${tx.store.table('work')} as s
    where ${where}`)
}

/** Finds the entries with a signal or a result that an operator has sent to one of these items. */
async function auditsOf(tx: Transaction, ids: readonly string[]): Promise<string[]> {
  const rows = await tx.query<{ id: string; results: string; selection: string | null }>(
    sql`select id, results, selection from ${tx.store.table('audit')} where sent is not null`,
  )
  const quoted = ids.map((id) => JSON.stringify(id))
  return rows.flatMap(({ id, results, selection }) =>
    quoted.some((one) => results.includes(`"id":${one}`) || selection?.includes(`[${one},`)) ? id : [],
  )
}

/** Returns the condition that `column` has one of the filter's names of kinds, if it has any. */
export function isOfKinds(tx: Transaction, column: string, { name }: EraseFilter): Sql {
  return name === undefined ? sql`1 = 1` : among(tx, column, [name].flat())
}

function among(tx: Transaction, column: string, values: readonly string[]): Sql {
  return tx.store.dialect.isOneOf(sql.ident(column), 'text', values)
}
