/** Erases sagas, and the copies of their data: in children, parents, barriers, messages and the audit log. */

import { COMPENSATED_MARK } from '../../../participant/result-encoding.ts'
import { ERASED_RESULT } from '../../../primitives/idempotency/record-key.ts'
import { type Sql, sql } from '../../../store/sql/sql.ts'
import type { Transaction } from '../../../store/store.ts'
import { currentState } from '../../../work/rows/current-state.ts'
import { REFUSED_START_PREFIX } from '../../../work/rows/refused-start.ts'
import { ERASED_REASON, parseIdentity } from '../../../work/rows/rows.ts'
import { endOfChild } from '../../../work/rows/signals.ts'
import { hasAncestor } from '../../../work/runner/retention.ts'
import { MESSAGE_HEADERS } from '../../../work/saga/message-step.ts'
import type { EraseFilter } from '../model/actions.ts'
import type { ItemResult } from '../model.ts'
import { eraseMessages, findMessages, refusalsOf, type StoredMessage } from './erase-messages.ts'
import type { Item, Selected } from './items.ts'

interface Found extends Record<'parent_id' | 'obstacle', string | null> {
  readonly id: string
  readonly incarnation: unknown
  readonly parent_incarnation: unknown
}

const ITEM_PREFIX = 'saga '
/** Replaces the incarnation if the saga itself is not in this database. */
const ABSENT = 'absent'
const IDS_PER_SEARCH = 200

export async function selectSagas(tx: Transaction, { sagaId, sagaKey }: EraseFilter): Promise<Selected> {
  // A request can become a saga at any time, so read the requests first.
  const refused = sagaId === undefined ? [] : await refuseRequested(tx, sagaId)
  const warnings = sagaKey === undefined ? [] : await describeKeyless(tx)
  const family = await findFamily(tx, sagaId, sagaKey)
  const items: Item[] = []
  const absent = sagaId === undefined || family.has(sagaId) ? [] : [sagaId]
  const messages = await messagesOf(tx, [...family.keys(), ...absent])
  const waiting = withUnfinished(messages)
  for (const { id, incarnation, parent_id, ...saga } of family.values()) {
    const obstacle = saga.obstacle ?? (waiting.has(id) ? 'has an unfinished message' : null)
    if (obstacle === null) items.push([ITEM_PREFIX + id, String(incarnation)])
    else refused.push({ id: ITEM_PREFIX + id, outcome: 'skipped', reason: obstacle })
    if (obstacle === null && parent_id !== null && !family.has(parent_id))
      warnings.push(`${parent_id}: keeps its own data, but cannot be retried without its child ${id}`)
  }
  if (
    absent.some((id) => !waiting.has(id)) &&
    messages.length + (await barriersOf(tx, absent)).length + (await auditsOf(tx, absent)).length > 0
  ) {
    items.push([ITEM_PREFIX + sagaId, ABSENT])
    warnings.push(
      `${sagaId}: is not in this database; if it has not ended, its steps here cannot be compensated`,
    )
  }
  warnings.push(...(await describeUnreached(tx, sagaKey, [...family.values()])))
  return { items, note: null, refused: [...refused, ...refusalsOf(messages)], warnings }
}

/** A start from SQL or Python is unfinished work, although its saga has no row yet. */
async function refuseRequested(tx: Transaction, id: string): Promise<ItemResult[]> {
  const requests = await tx.query(
    sql`select 1 from ${tx.store.table('saga_request')} where coalesce(id, request_id) = ${id} limit 1`,
  )
  return requests.map(() => ({
    id: ITEM_PREFIX + id,
    outcome: 'skipped',
    reason: 'waits for a worker to start it',
  }))
}

/** Names the inputs that no key finds. A definition computes the key, and only from input that it has accepted. */
async function describeKeyless(tx: Transaction): Promise<string[]> {
  const { table } = tx.store
  const requested = await tx.query<{ name: string }>(
    sql`select distinct name from ${table('saga_request')} order by name`,
  )
  const refused = await tx.query<{ name: string }>(
    sql`select distinct name from ${table('saga')} where input like ${`${REFUSED_START_PREFIX}%`} order by name`,
  )
  return [
    ...requested.map(
      ({ name }) => `${name}: requested starts have no key yet; erase again after a worker has run them`,
    ),
    ...refused.map(
      ({ name }) =>
        `${name}: refused starts have no key; find them among the failed sagas, and pass each id as --saga-id`,
    ),
  ]
}

/** Returns the sagas that must keep their data. The handler of a compensation needs the result of its step. */
function withUnfinished(messages: readonly StoredMessage[]): Set<string | undefined> {
  return new Set(messages.filter(({ obstacle }) => obstacle !== undefined).map(({ sagaId }) => sagaId))
}

/** Names the copies that this erasure cannot find. Only a saga's own row has its key, and the copies have its id. */
async function describeUnreached(
  tx: Transaction,
  key: string | undefined,
  sagas: readonly Found[],
): Promise<string[]> {
  const { table, dialect } = tx.store
  // The journal does not record on which database a transaction step has run, nor what a plain step has called.
  // `callStep` and the transactions of `holdfast serve` reach participants from plain steps.
  // A job whose first attempt has succeeded has no call in the journal.
  const callers = await tx.query<{ id: string }>(
    sql`select id from ${table('saga')} as s where ${dialect.isOneOf(
      sql`id`,
      'text',
      sagas.map(({ id }) => id),
    )}
      and ((s.kind = 'job' and s.phase = 'completed')
        or exists (select 1 from ${table('saga_call')} as c where c.incarnation = s.incarnation
          and c.kind in ('step', 'http', 'thrift', 'tcc', 'message', 'transaction', 'two-phase'))) order by id`,
  )
  const lines = callers.map(
    ({ id }) => `${id}: if its steps ran in other databases, run "holdfast erase --saga-id ${id}" in each`,
  )
  if (key === undefined) return lines
  const found =
    sagas.length === 0
      ? `no saga in this database has the key "${key}"`
      : `the key "${key}" finds only the sagas that this database still has`
  return [
    ...lines,
    `${found}; for the step results and messages of an expired saga, or of a saga in another database, pass its id as --saga-id`,
  ]
}

/** Finds the matching sagas and their descendants, which got their data. */
async function findFamily(
  tx: Transaction,
  id: string | undefined,
  key: string | undefined,
): Promise<Map<string, Found>> {
  const family = new Map<string, Found>()
  let found = [
    ...(id === undefined ? [] : await readSagas(tx, sql`${id} in (id, parent_id)`)),
    ...(key === undefined ? [] : await readSagas(tx, sql`${key} in (saga_key, dedup_key)`)),
  ]
  while (found.length > 0) {
    for (const saga of found) family.set(saga.id, saga)
    const ids = found.map((saga) => saga.id)
    found = (await readSagas(tx, among(tx, 'parent_id', ids))).filter((saga) => !family.has(saga.id))
  }
  return family
}

/** Returns the ids of the items that it has erased. */
export async function eraseSagas(tx: Transaction, items: readonly Item[]): Promise<string[]> {
  if (items.length === 0) return []
  const { table, dialect } = tx.store
  const seen = new Map(items.map(([id, incarnation]) => [id.slice(ITEM_PREFIX.length), incarnation]))
  const withAncestors = (ids: readonly string[]): Sql => sql`id in (with recursive above as (
    select id, parent_id from ${table('saga')} where ${among(tx, 'id', ids)}
    union select p.id, p.parent_id from above join ${table('saga')} as p on p.id = above.parent_id) select id from above)`
  // A retry of an ancestor would need the data. It locks the ancestor's row too.
  await tx.query(
    sql`select 1 from ${table('saga')} where ${withAncestors([...seen.keys()])} order by id${dialect.forUpdate()}`,
  )
  const present = await readSagas(tx, among(tx, 'id', [...seen.keys()]))
  const messages = await messagesOf(tx, [...seen.keys()])
  for (const id of withUnfinished(messages)) seen.delete(id ?? '')
  const sagas = present.filter(
    (saga) => saga.obstacle === null && String(saga.incarnation) === seen.get(saga.id),
  )
  const ids = [...seen.keys()].filter(
    (id) => sagas.some((saga) => saga.id === id) || !present.some((saga) => saga.id === id),
  )
  if (ids.length === 0) return []
  const isOwn = dialect.isOneOf(
    sql`incarnation`,
    'bigint',
    sagas.map((saga) => Number(saga.incarnation)),
  )
  const audits = among(tx, 'id', await auditsOf(tx, ids))
  const statements = [
    sql`update ${table('saga')} set is_erased = 1 where ${withAncestors(ids)} and ended_at_ms is not null`,
    sql`update ${table('saga')} set input = null, output = null, context = null, reason = ${ERASED_REASON}, cause = null
      where ${among(tx, 'id', ids)} and ${isOwn}`,
    sql`update ${table('saga_call')} set result = null, error = null, failure = null, failed_attempts = null where ${isOwn}`,
    sql`update ${table('saga_signal')} set payload = null, refusal = null where ${isOwn}`,
    ...sagas.flatMap(({ id, incarnation, parent_incarnation: parent }) =>
      parent === null
        ? []
        : [
            sql`update ${table('saga_signal')} set payload = null where incarnation = ${Number(parent)} and name = ${endOfChild(Number(incarnation))}`,
            sql`update ${table('saga_call')} set result = null, error = null, failure = null
              where incarnation = ${Number(parent)} and kind = 'child' and substr(${id}, length(${id}) - length(step)) = '/' || step`,
          ],
    ),
    sql`update ${table('idempotency_record')} set result = ${ERASED_RESULT} where ${HAS_STEP_RESULT} and ${among(tx, 'id', await barriersOf(tx, ids))}`,
    sql`update ${table('audit')} set sent = null, selection = null where ${audits}`,
  ]
  for (const statement of statements) await tx.execute(statement)
  await eraseMessages(
    tx,
    messages.filter(({ sagaId }) => ids.includes(sagaId ?? '')),
  )
  return ids.map((id) => ITEM_PREFIX + id)
}

function readSagas(tx: Transaction, where: Sql): Promise<Found[]> {
  return tx.query<Found>(
    sql`select id, incarnation, parent_id, parent_incarnation, case when ended_at_ms is null then 'is ' || ${currentState(tx.store)}
        when ${hasAncestor(tx.store, sql`s`, sql`ended_at_ms is null`)} then 'belongs to an unfinished saga' end as obstacle
      from ${tx.store.table('saga')} as s where ${where}`,
  )
}

/** Finds the commands and replies of all incarnations of these sagas. */
async function messagesOf(tx: Transaction, ids: readonly string[]): Promise<StoredMessage[]> {
  const found: StoredMessage[] = []
  for (let i = 0; i < ids.length; i += IDS_PER_SEARCH) {
    const some = ids.slice(i, i + IDS_PER_SEARCH)
    const texts = some.map((id) => `${JSON.stringify(id).slice(0, -1)}~`)
    const messages = await findMessages(
      tx,
      sql`${contains('headers', [MESSAGE_HEADERS.saga])} and ${contains('headers', texts)}`,
    )
    found.push(...messages.filter(({ sagaId }) => some.includes(sagaId ?? '')))
  }
  return found
}

const HAS_STEP_RESULT = sql`scope like 'participant/%' and result not in (${COMPENSATED_MARK}, ${ERASED_RESULT})`

async function barriersOf(tx: Transaction, ids: readonly string[]): Promise<string[]> {
  const rows = await tx.query<{ id: string }>(
    sql`select distinct id from ${tx.store.table('idempotency_record')} where ${HAS_STEP_RESULT} and ${contains('id', ids)}`,
  )
  return rows.map(({ id }) => id).filter((caller) => ids.includes(parseIdentity(caller)?.id ?? caller))
}

/** Finds the entries with a signal or a result that an operator has sent to one of these sagas. */
async function auditsOf(tx: Transaction, ids: readonly string[]): Promise<string[]> {
  const rows = await tx.query<{ id: string; results: string; selection: string | null }>(
    sql`select id, results, selection from ${tx.store.table('audit')} where sent is not null`,
  )
  const quoted = ids.map((id) => JSON.stringify(id))
  return rows.flatMap(({ id, results, selection }) =>
    quoted.some((saga) => results.includes(`"id":${saga}`) || selection?.includes(`[${saga},`)) ? id : [],
  )
}

function among(tx: Transaction, column: string, values: readonly string[]): Sql {
  return tx.store.dialect.isOneOf(sql.ident(column), 'text', values)
}

/** May match further rows, so the caller checks each one. */
function contains(column: string, texts: readonly string[]): Sql {
  const patterns = texts.map((text) => `%${text.replace(/[\\%]/g, '_')}%`)
  return sql`(${sql.join(
    patterns.map((pattern) => sql`${sql.ident(column)} like ${pattern}`),
    ' or ',
  )})`
}
