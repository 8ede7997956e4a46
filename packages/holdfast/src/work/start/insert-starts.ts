/**
 * The rules for a start whose id or key may be in use. Every start in a transaction passes through here, whether it
 * is one of thousands, a schedule's tick, or a request from SQL.
 *
 * | the store has | the start |
 * | --- | --- |
 * | the id, with the same name and input | does nothing |
 * | the id, with another name or input | is refused, and so are the starts that came with it |
 * | the id of a saga that was cancelled before it began | replaces that saga |
 * | an unfinished saga with the `uniqueKey` | does nothing, and returns that saga |
 * | the `uniqueKey` in the saga that makes the start | is refused, because a chain of successors would silently end |
 * | an open saga with the debounce key | replaces its input. See debounce.ts |
 */

import { HoldfastError } from '../../core/errors/errors.ts'
import { sql } from '../../store/sql/sql.ts'
import type { Transaction } from '../../store/store.ts'
import { execute, query, type Steps } from '../../store/transaction/steps.ts'
import { runningStep } from '../attempts/single-attempt.ts'
import { startDebounced } from '../rows/debounce.ts'
import type { NewSaga } from '../rows/rows.ts'
import { insertUnlessTaken } from '../rows/start-statements.ts'
import { inIndex } from '../rows/tables.ts'

export interface Started {
  /** The id of the saga that does the work. */
  readonly id: string
  readonly isNew: boolean
  /** Set if this start has inserted the row. */
  readonly startedAtMs?: number
}

/** An existing saga, or an earlier start of the same call. */
interface Existing extends Record<'input_hash' | 'unique_key', string | null> {
  readonly id: string
  readonly name: string
  readonly incarnation: unknown
  readonly is_free: unknown
}

/**
 * Starts sagas of one definition, all or none. Returns the outcomes in the same order. The number of statements
 * depends only on the size of the inputs.
 * @throws SAGA_ID_TAKEN or CONFIG_INVALID. If there are several starts, it names the index.
 */
export function* insertStarts(tx: Transaction, sagas: readonly NewSaga[]): Steps<Started[]> {
  if (sagas[0]?.debounce !== undefined) return yield* insertDebounced(tx, sagas)
  const outcomes = new Map<NewSaga, Started>()
  // A start is tried again if the saga in its way was deleted, has ended or was replaced meanwhile.
  for (let open = sagas; open.length > 0; open = open.filter((saga) => !outcomes.has(saga))) {
    for (const [saga, startedAtMs] of yield* insertUnlessTaken(tx, open))
      outcomes.set(saga, { id: saga.id, isNew: true, startedAtMs })
    const blocked = open.filter((saga) => !outcomes.has(saga))
    if (blocked.length === 0) break
    const existing = yield* readExisting(tx, blocked)
    const byId = new Map(existing.map((row) => [row.id, row]))
    const byKey = new Map(existing.flatMap((row) => (row.unique_key === null ? [] : [[row.unique_key, row]])))
    const free: Existing[] = []
    for (const saga of blocked) {
      const found = byId.get(saga.id) ?? byKey.get(saga.uniqueKey as string)
      if (found === undefined) continue
      const difference = differenceOf(saga, found)
      if (Number(found.is_free) === 1) free.push(found)
      else if (difference === undefined) outcomes.set(saga, { id: found.id, isNew: false })
      else yield* refuse(tx, sagas, outcomes, saga, difference, found.id === saga.id)
    }
    yield* remove(tx, free, IS_FREE)
  }
  return sagas.map((saga) => outcomes.get(saga) as Started)
}

function* insertDebounced(tx: Transaction, sagas: readonly NewSaga[]): Steps<Started[]> {
  const ids = yield* startDebounced(tx, sagas)
  return sagas.map((saga) => {
    const id = ids.get(saga.debounce?.key as string) as string
    return { id, isNew: id === saga.id }
  })
}

/** Such a saga has done nothing, and no parent waits for it. */
const IS_FREE = sql.raw("phase = 'cancelled' and begun = 0 and retry_id is null and parent_id is null")

/** Takes no lock, so a repeated start in an open transaction delays no runner. */
function* readExisting(tx: Transaction, sagas: readonly NewSaga[]): Steps<Existing[]> {
  const { table, dialect } = tx.store
  const select = sql`select id, name, incarnation, input_hash,
    case when ended_at_ms is null and dedup = 'unique' then dedup_key end as unique_key,
    case when ${IS_FREE} then 1 else 0 end as is_free from ${table('saga')}`
  const ids = sagas.map(({ id }) => id)
  const keys = sagas.flatMap(({ uniqueKey }) => uniqueKey ?? [])
  const withKey = sql` union all ${select} where name = ${sagas[0]?.name ?? ''} and ${dialect.isOneOf(sql`dedup_key`, 'text', keys)}
    and ${inIndex('dedup')} and dedup = 'unique'`
  const rows = yield* query<Existing>(
    tx,
    sql`${select} where ${dialect.isOneOf(sql`id`, 'text', ids)}${keys.length > 0 ? withKey : sql``}`,
  )
  return rows.map((row) => (row.name === sagas[0]?.name ? row : { ...row, unique_key: null }))
}

const OWN_KEY =
  'the caller holds this uniqueKey itself until it ends, so the start would be skipped; give the successor another key, such as one with its page'

function differenceOf(saga: NewSaga, found: Existing): string | undefined {
  if (found.id !== saga.id) return found.id === runningStep.getStore()?.sagaId ? OWN_KEY : undefined
  if (found.name !== saga.name) return `it was started under the name "${found.name}", not "${saga.name}"`
  return found.input_hash === saga.inputHash ? undefined : 'it was started with another input'
}

/** Deletes the sagas that this call has inserted, because the application may catch the error and commit. */
function* refuse(
  tx: Transaction,
  sagas: readonly NewSaga[],
  outcomes: ReadonlyMap<NewSaga, Started>,
  refused: NewSaga,
  reason: string,
  isIdTaken: boolean,
): Steps<never> {
  const inserted = sagas.filter((saga) => outcomes.get(saga)?.isNew)
  yield* remove(tx, inserted, sql`1 = 1`)
  const place = sagas.length > 1 ? ` (at index ${sagas.indexOf(refused)})` : ''
  if (!isIdTaken)
    throw new HoldfastError('CONFIG_INVALID', {
      subject: `start of "${refused.name}"`,
      problems: [reason + place],
    })
  throw new HoldfastError('SAGA_ID_TAKEN', {
    sagaId: refused.id,
    reason: reason + place,
    ...(refused.kind === 'job' && { isJob: true }),
  })
}

/** Deletes sagas that have no journal, with their signals. */
function* remove(
  tx: Transaction,
  sagas: readonly Pick<Existing, 'id' | 'incarnation'>[],
  condition: typeof IS_FREE,
): Steps<void> {
  if (sagas.length === 0) return
  const { table, dialect } = tx.store
  const ids = sagas.map(({ id }) => id)
  const incarnations = sagas.map(({ incarnation }) => Number(incarnation))
  const rows = yield* query<{ incarnation: unknown }>(
    tx,
    sql`delete from ${table('saga')} where ${dialect.isOneOf(sql`id`, 'text', ids)}
      and ${dialect.isOneOf(sql`incarnation`, 'bigint', incarnations)} and ${condition} returning incarnation`,
  )
  const deleted = rows.map(({ incarnation }) => Number(incarnation))
  yield* execute(
    tx,
    sql`delete from ${table('saga_signal')} where ${dialect.isOneOf(sql`incarnation`, 'bigint', deleted)}`,
  )
}
