/**
 * Erases the results of `once` and `idempotent` in a scope.
 *
 * A job or a handler that is retried calls its `once` again, and would fail forever if that result was erased. Nothing
 * records which keys it will use, so all results of `once` in the scope stay while the person has unfinished work. Only
 * HTTP clients repeat the requests of `idempotent`, so those results can always go.
 */
import { plural } from '../../core/text/plural.ts'
import { shellOption } from '../../core/text/shell-word.ts'
import { ERASED_RESULT, ONCE_SCOPES } from '../../primitives/idempotency/record-key.ts'
import { findResultsOfWork, findWorkOfScope } from '../../primitives/idempotency/results-of-work.ts'
import { replanned } from '../../store/sql/planner.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Transaction } from '../../store/store.ts'
import type { EraseFilter } from '../model/actions.ts'
import type { ItemResult } from '../model.ts'
import type { Caller } from './erase-caller.ts'
import { findUnfinished } from './erase-work.ts'
import type { Item, Selected } from './items.ts'

/** The `scope` column of each kind of result, by the name under which a plan remembers it. */
const RESULT_KINDS = { once: ONCE_SCOPES.server, idempotent: ONCE_SCOPES.client }
type ResultKind = keyof typeof RESULT_KINDS

/** A stored result begins with the hash of its input and a space, so one of this length has no data. */
const EMPTY_RESULT_LENGTH = 44

/** @param waitsFor an unfinished work item or message that the rest of the filter has found */
export async function selectResults(
  tx: Transaction,
  filter: EraseFilter,
  { caller, waitsFor }: { caller: Caller; waitsFor: string | undefined },
): Promise<Required<Pick<Selected, 'items' | 'refused' | 'warnings'>>> {
  const { onceScope: scope } = filter
  const [items, refused, warnings]: [Item[], ItemResult[], string[]] = [[], [], []]
  if (scope === undefined) return { items, refused, warnings }
  const callersKeys = await keysOfCaller(tx, scope, caller)
  const counts = await countResults(tx, inScope(scope), callersKeys)
  const label = (count: number, kind: ResultKind) =>
    `${plural(count, 'result')} of ${kind} in the scope ${scope}`
  if (counts.once > 0) {
    const obstacle = waitsFor ?? (await findUserOfScope(tx, filter, caller))
    const id = label(counts.once, 'once')
    if (obstacle === undefined) items.push([id, 'once'])
    else refused.push({ id, outcome: 'skipped', reason: `may still be needed by ${obstacle}` })
  }
  if (counts.idempotent > 0) items.push([label(counts.idempotent, 'idempotent'), 'idempotent'])
  if (counts.excepted > 0)
    warnings.push(
      `${label(counts.excepted, 'once')}: kept for a retry of the work that has called this erasure`,
    )
  return { items, refused, warnings }
}

/**
 * Lists the results in a scope that has the subject's name, unless the filter mentions that scope. Its name does not prove
 * that it is this person's, because customer 42 need not be seller 42.
 * @param foundWork the work that the filter has found, whose results are erased with it
 */
export async function refuseUndecidedScope(
  tx: Transaction,
  { subject, onceScope, keepOnceScope }: EraseFilter,
  foundWork: readonly string[],
): Promise<ItemResult[]> {
  if (subject === undefined || subject === onceScope || subject === keepOnceScope) return []
  const hasData = sql`${inScope(subject)} and length(result) > ${EMPTY_RESULT_LENGTH}`
  const { once, idempotent } = await countResults(tx, hasData, await keysOfWork(tx, subject, foundWork))
  if (once + idempotent === 0) return []
  const reason =
    `the scope has the subject's name; pass onceScope (${shellOption('once-scope', subject)}) if it is this person's, ` +
    `or else keepOnceScope (${shellOption('keep-once-scope', subject)})`
  const id = `${plural(once + idempotent, 'result')} of once or idempotent in the scope ${subject}`
  return [{ id, outcome: 'skipped', reason }]
}

/** Returns false if work that may need the results has started since they were selected. */
export async function eraseResults(
  tx: Transaction,
  filter: EraseFilter,
  { caller, kind }: { caller: Caller; kind: ResultKind },
): Promise<boolean> {
  const scope = filter.onceScope as string
  if (kind === 'once' && (await findUserOfScope(tx, filter, caller)) !== undefined) return false
  await tx.execute(
    replanned(sql`
      update ${tx.store.table('idempotency_record')}
      set result = ${ERASED_RESULT}
      where ${inScope(scope)}
        and scope = ${RESULT_KINDS[kind]}
        and not (${isOnceWithKey(tx, await keysOfCaller(tx, scope, caller))})`),
  )
  return true
}

/**
 * Names an unfinished item that has a result in the scope, or whose subject is the filter's, the scope, or a part of it, as in
 * `refund/customer-7`. A subject that only looks the same delays the erasure, and loses nothing.
 */
async function findUserOfScope(
  tx: Transaction,
  filter: EraseFilter,
  caller: Caller,
): Promise<string | undefined> {
  const scope = filter.onceScope as string
  const subjects = [scope, ...scope.split(/[/: ]/), filter.subject ?? scope]
  return findUnfinished(tx, { subjects, ids: await findWorkOfScope(tx, scope) }, caller)
}

async function keysOfCaller(
  tx: Transaction,
  scope: string,
  { lineage, onceCalls }: Caller,
): Promise<string[]> {
  const called = onceCalls.flatMap(([its, key]) => (its === scope ? key : []))
  return [...called, ...(await keysOfWork(tx, scope, lineage))]
}

async function keysOfWork(tx: Transaction, scope: string, ids: readonly string[]): Promise<string[]> {
  const linked = ids.length === 0 ? [] : await findResultsOfWork(tx, ids)
  return linked.flatMap(([key, its]) => (its === scope ? key : []))
}

/** Counts the results of `once` with one of `exceptedKeys` separately. */
async function countResults(tx: Transaction, where: Sql, exceptedKeys: readonly string[]) {
  const rows = await tx.query<{ kind: ResultKind | 'excepted'; n: unknown }>(
    replanned(sql`
      select
        case
          when ${isOnceWithKey(tx, exceptedKeys)} then 'excepted'
          when scope = ${RESULT_KINDS.once} then 'once'
          else 'idempotent'
        end as kind,
        count(*) as n
      from ${tx.store.table('idempotency_record')}
      where ${where}
      group by 1`),
  )
  const counts = { once: 0, idempotent: 0, excepted: 0 }
  for (const { kind, n } of rows) counts[kind] = Number(n)
  return counts
}

function isOnceWithKey({ store }: Transaction, keys: readonly string[]): Sql {
  return sql`scope = ${RESULT_KINDS.once} and ${store.dialect.isOneOf(sql`id`, 'text', keys)}`
}

function inScope(scope: string): Sql {
  return sql`
    scope in (${RESULT_KINDS.once}, ${RESULT_KINDS.idempotent})
    and phase = ${scope}
    and result <> ${ERASED_RESULT}`
}
