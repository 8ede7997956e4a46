/**
 * The rules for a start whose id or key may be in use. Every start in a transaction passes through here,
 * whether it is one of thousands, a schedule's tick, or a request from SQL.
 *
 * | the store has | the start |
 * | --- | --- |
 * | the id, with the same name and input | does nothing |
 * | the id, with another name or input | is rejected, and so are the starts that came with it |
 * | the id of an item that was cancelled before it began | replaces that item |
 * | an unfinished item with the `uniqueKey` | does nothing, and returns that item |
 * | the `uniqueKey`, in the calling item itself | throws, so that a chain of successors cannot end silently |
 * | an open item with the debounce key | replaces its input. See debounce.ts |
 */

import { HoldfastError } from '../../core/errors/errors.ts'
import { sql } from '../../store/sql/sql.ts'
import type { Transaction } from '../../store/store.ts'
import { execute, query, type Steps } from '../../store/transaction/steps.ts'
import { runningStep } from '../attempts/single-attempt.ts'
import { throttleAtStart } from '../claim/throttled.ts'
import { inIndex } from '../rows/conditions.ts'
import { startDebounced } from '../rows/debounce.ts'
import { DELETED_MARK, type DeletedMark, moveMarks } from '../rows/ordered.ts'
import { INPUT_CHECK, type NewItem } from '../rows/rows.ts'
import { insertUnlessTaken } from '../rows/start-statements.ts'
import { encodeWorkValue, hashValue } from '../rows/value.ts'
import { hasOutput, withMissingFields } from './input-schema.ts'

export interface Started {
  /** The id of the new item, or of the existing item if the start was deduplicated. */
  readonly id: string
  readonly isNew: boolean
  /** Tells the item apart from earlier ones with the same id. Omitted for debounced items, whose ids are random. */
  readonly incarnation?: number
  /** Set if this start has inserted the row. */
  readonly startedAtMs?: number
}

/**
 * An item that already has the id or the unique key of a start. An earlier start of the same `startMany` may
 * have inserted it.
 */
interface Existing extends Record<'input_hash' | 'unique_key', string | null> {
  readonly id: string
  readonly name: string
  readonly incarnation: unknown
  readonly input_check: unknown
  readonly is_free: unknown
  /** The stored input. It is read only if its hash differs from that of the new start. */
  input?: string | null
}

/**
 * Starts items of one definition, all or none. Returns the outcomes in the same order. The number of
 * statements depends only on the size of the inputs.
 * @throws WORK_ID_TAKEN or CONFIG_INVALID. If there are several starts, the error includes the index of the
 *   rejected one.
 */
export function* insertStarts(tx: Transaction, items: readonly NewItem[]): Steps<Started[]> {
  if (items[0]?.debounce !== undefined) return yield* insertDebounced(tx, items)
  const outcomes = new Map<NewItem, Started>()
  // A start is tried again if the conflicting item was deleted, has ended or was replaced meanwhile.
  for (let open = items; open.length > 0; open = open.filter((item) => !outcomes.has(item))) {
    for (const [item, startedAtMs] of yield* insertUnlessTaken(tx, open, throttleAtStart(tx.store, open)))
      outcomes.set(item, { id: item.id, isNew: true, incarnation: item.incarnation, startedAtMs })
    const blocked = open.filter((item) => !outcomes.has(item))
    if (blocked.length === 0) break
    const existing = yield* readExisting(tx, blocked)
    const byId = new Map(existing.map((row) => [row.id, row]))
    const byKey = new Map(existing.flatMap((row) => (row.unique_key === null ? [] : [[row.unique_key, row]])))
    yield* readDifferingInputs(tx, blocked, byId)
    const free: Existing[] = []
    for (const item of blocked) {
      const found = byId.get(item.id) ?? byKey.get(item.uniqueKey as string)
      if (found === undefined) continue
      const difference = differenceOf(item, found)
      if (Number(found.is_free) === 1) free.push(found)
      else if (difference === undefined)
        outcomes.set(item, { id: found.id, isNew: false, incarnation: Number(found.incarnation) })
      else yield* refuse(tx, items, outcomes, item, difference, found.id === item.id)
    }
    yield* remove(tx, free, IS_FREE)
  }
  return items.map((item) => outcomes.get(item) as Started)
}

function* insertDebounced(tx: Transaction, items: readonly NewItem[]): Steps<Started[]> {
  const ids = yield* startDebounced(tx, items)
  return items.map((item) => {
    const id = ids.get(item.debounce?.key as string) as string
    return { id, isNew: id === item.id }
  })
}

/**
 * Matches an item whose id a new start may take: it was cancelled before it began, so it has done nothing,
 * and no parent waits for it.
 */
const IS_FREE = sql.raw("phase = 'cancelled' and begun = 0 and retry_id is null and parent_id is null")

/**
 * Reads the items that have the ids or the unique keys of these starts. Takes no lock, so a repeated start in
 * an open transaction delays no runner.
 */
function* readExisting(tx: Transaction, items: readonly NewItem[]): Steps<Existing[]> {
  const { table, dialect } = tx.store
  const select = sql`
    select
      id, name, incarnation, input_hash, input_check,
      case when ended_at_ms is null and dedup = 'unique' then dedup_key end as unique_key,
      case when ${IS_FREE} then 1 else 0 end as is_free
    from ${table('work')} as s`
  const ids = items.map(({ id }) => id)
  const keys = items.flatMap(({ uniqueKey }) => uniqueKey ?? [])
  const withKey = sql`
    union all
    ${select}
    where name = ${items[0]?.name ?? ''}
      and ${dialect.isOneOf(sql`dedup_key`, 'text', keys)}
      and ${inIndex('dedup')}
      and dedup = 'unique'`
  const rows = yield* query<Existing>(
    tx,
    sql`${select} where ${dialect.isOneOf(sql`id`, 'text', ids)}${keys.length > 0 ? withKey : sql``}`,
  )
  return rows.map((row) => (row.name === items[0]?.name ? row : { ...row, unique_key: null }))
}

/**
 * Reads `input` into the entries of `byId` whose hash differs from that of the new start. The hashes might
 * differ merely because a deploy has changed the schema, and `hasSameInput` needs the stored input to check
 * that.
 */
function* readDifferingInputs(
  tx: Transaction,
  items: readonly NewItem[],
  byId: ReadonlyMap<string, Existing>,
): Steps<void> {
  const { table, dialect } = tx.store
  const ids = items
    .filter(({ id, given, inputHash }) => given && byId.has(id) && byId.get(id)?.input_hash !== inputHash)
    .map(({ id }) => id)
  if (ids.length === 0) return
  const rows = yield* query<{ id: string; input: string | null }>(
    tx,
    sql`
      select id, input
      from ${table('work')}
      where ${dialect.isOneOf(sql`id`, 'text', ids)}`,
  )
  for (const { id, input } of rows) (byId.get(id) as Existing).input = input
}

const OWN_KEY =
  'the caller holds this uniqueKey itself until it finishes, so the start would be skipped; ' +
  'start the follow-up work with another key, such as one that includes the page number'

function differenceOf(item: NewItem, found: Existing): string | undefined {
  if (found.id !== item.id) return found.id === runningStep.get()?.workId ? OWN_KEY : undefined
  if (found.name !== item.name) return `it was started under the name "${found.name}", not "${item.name}"`
  return hasSameInput(item, found) ? undefined : 'it was started with another input'
}

/**
 * True if a start repeats the input of the existing item. The hashes can differ for the same input if the
 * schema has changed since the first start. So the start is also treated as a repeat in two other cases: its
 * original input, before the schema was applied, equals the stored input, or the current schema produces the
 * same output for both.
 *
 * Neither comparison is valid if the first start's schema transformed the value: a new input of 500 (euros)
 * is not the same as a stored 500 (cents).
 */
function hasSameInput({ input, inputHash, inputCheck, given }: NewItem, found: Existing): boolean {
  if (found.input_hash === inputHash) return true
  if (given === undefined || Number(found.input_check) === INPUT_CHECK.impossible) return false
  if (hasHash(() => encodeWorkValue('input', given.input), found.input_hash)) return true
  const { input: stored } = found
  if (stored === undefined) return false
  if (hashValue(stored) === inputHash) return true
  // A worker has converted the stored input, so the schema cannot be applied to it again. Compare the inputs
  // directly, ignoring fields that only the stored input has.
  if (Number(found.input_check) === INPUT_CHECK.converted)
    return hasHash(() => withMissingFields(input, stored), hashValue(stored))
  // A start may run in a synchronous transaction, so it cannot wait for an async schema.
  return (
    inputCheck === INPUT_CHECK.applies &&
    hasOutput(given.schema, stored, { expected: input, mayBeAsync: false }) === true
  )
}

/** True if `makeText` returns a text with this hash. False if it throws. */
function hasHash(makeText: () => string | null, hash: string | null): boolean {
  try {
    return hashValue(makeText()) === hash
  } catch {
    return false
  }
}

/**
 * Throws the error for a rejected start. First deletes the items that the same call has inserted, because the
 * application may catch the error and commit.
 */
function* refuse(
  tx: Transaction,
  items: readonly NewItem[],
  outcomes: ReadonlyMap<NewItem, Started>,
  refused: NewItem,
  reason: string,
  isIdTaken: boolean,
): Steps<never> {
  const inserted = items.filter((item) => outcomes.get(item)?.isNew)
  yield* remove(tx, inserted, sql`1 = 1`)
  const place = items.length > 1 ? ` (at index ${items.indexOf(refused)})` : ''
  if (!isIdTaken)
    throw new HoldfastError('CONFIG_INVALID', {
      subject: `start of "${refused.name}"`,
      problems: [reason + place],
    })
  throw new HoldfastError('WORK_ID_TAKEN', {
    id: refused.id,
    reason: reason + place,
    type: refused.kind === 'job' ? 'job' : 'saga',
  })
}

/** Deletes items that have no journal, with their signals. */
function* remove(
  tx: Transaction,
  items: readonly Pick<Existing, 'id' | 'incarnation'>[],
  condition: typeof IS_FREE,
): Steps<void> {
  if (items.length === 0) return
  const { table, dialect } = tx.store
  const ids = items.map(({ id }) => id)
  const incarnations = items.map(({ incarnation }) => Number(incarnation))
  const rows = yield* query<DeletedMark & { incarnation: unknown }>(
    tx,
    sql`
      delete from ${table('work')}
      where ${dialect.isOneOf(sql`id`, 'text', ids)}
        and ${dialect.isOneOf(sql`incarnation`, 'bigint', incarnations)}
        and ${condition}
      returning incarnation, ${DELETED_MARK}`,
  )
  if (condition === IS_FREE) yield* moveMarks(tx, rows)
  const deleted = rows.map(({ incarnation }) => Number(incarnation))
  yield* execute(
    tx,
    sql`delete from ${table('work_signal')} where ${dialect.isOneOf(sql`incarnation`, 'bigint', deleted)}`,
  )
}
