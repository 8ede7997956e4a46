import { createHash } from 'node:crypto'
import * as v from 'valibot'
import { type ErrorRecord, recordError } from '../../core/error-record.ts'
import { checkArguments, isText } from '../../core/validation/arguments.ts'
import { canonicalJson } from '../../core/validation/json.ts'
import { count, resolveOptions, text } from '../../core/validation/option-schemas.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store, Transaction } from '../../store/store.ts'
import { decodeHlcTimestamp } from '../crdt/index.ts'
import type { Collection } from './collection.ts'
import { encodeRecordValue, nameOfPolicy, readRecord } from './policy.ts'
import type { RecordId, RecordState } from './record-state.ts'
import { readValue } from './values.ts'

/** One of the concurrent versions in a conflict, as it was written. */
export interface ConflictSide {
  readonly replica: string
  readonly count: number
  /** The time of the write, in the format of `encodeHlcTimestamp`. */
  readonly at: string
  readonly deleted: boolean
  readonly value?: unknown
}

/** The result of applying the merge policy to the conflicting versions. */
export type ConflictDecision =
  | { readonly kind: 'value'; readonly value: unknown }
  | { readonly kind: 'deleted' }
  /** With the policy `multi-value`, all versions remain until a write replaces them. */
  | { readonly kind: 'siblings'; readonly values: readonly unknown[] }
  /** Your merge function threw. */
  | { readonly kind: 'failed'; readonly error: ErrorRecord }

/** Concurrent versions of one record, and the result of the merge policy. */
export interface Conflict extends RecordId {
  readonly id: string
  /** When this store detected the conflict, on the store's clock. */
  readonly atMs: number
  readonly policy: string
  readonly sides: readonly ConflictSide[]
  readonly decision: ConflictDecision
}

export async function describeConflict(
  record: RecordId,
  state: RecordState,
  collection: Collection,
): Promise<Omit<Conflict, 'atMs'>> {
  const dots = state.alive.map(({ replica, count }) => [replica, count])
  const sides = state.alive.map(({ count, value }) => ({
    replica: decodeHlcTimestamp(value.at).replica,
    count,
    at: value.at,
    ...('deleted' in value ? { deleted: true } : { deleted: false, value: value.value }),
  }))
  const id = createHash('sha256')
    .update(canonicalJson([record.collection, record.key, dots]))
    .digest('hex') // base64url could start with a hyphen, which the CLI would read as an option
    .slice(0, 16)
  return {
    ...record,
    id,
    policy: nameOfPolicy(collection.merge),
    sides,
    decision: await decideConflict(state, collection),
  }
}

/** Never throws, because a record that cannot be read must still be stored. */
async function decideConflict(state: RecordState, collection: Collection): Promise<ConflictDecision> {
  const { merge } = collection
  try {
    // The log shows values as they were written. Only a merge function needs the output of the schema.
    const reading =
      typeof merge === 'function' ? await readValue(collection, state) : readRecord(state, merge)
    if (!reading.exists) return { kind: 'deleted' }
    if (reading.values.length > 1) return { kind: 'siblings', values: reading.values }
    const decision = { kind: 'value', value: encodeRecordValue(merge, reading.value) }
    return JSON.parse(
      JSON.stringify(decision, (_, value) => (typeof value === 'bigint' ? String(value) : value)),
    )
  } catch (error) {
    return { kind: 'failed', error: recordError(error) }
  }
}

/** Logs a conflict. The same conflict is stored once, however often it arrives. */
export async function logConflict(
  tx: Transaction,
  conflict: Omit<Conflict, 'atMs'>,
  retentionMs: number,
): Promise<void> {
  const { dialect } = tx.store
  const { id, collection, key, policy, sides, decision } = conflict
  await tx.execute(
    dialect.insertSelect(
      tx.store.table('replica_conflict'),
      ['id', 'collection', 'record_key', 'policy', 'sides', 'decision', 'at_ms', 'retention_ms'],
      sql`
        select
          ${id}, ${collection}, ${key}, ${policy}, ${JSON.stringify(sides)}, ${JSON.stringify(decision)},
          ${dialect.nowMs}, ${BigInt(retentionMs)}
        where 1 = 1`,
      { skipExisting: '(id)' },
    ),
  )
}

const ConflictFilter = v.object({
  /** The name of the collection. Default: any. */
  collection: v.optional(text),
  /** The key of the record. Default: any. */
  key: v.optional(text),
  /** The maximum number of conflicts to return. Default 100. */
  limit: v.optional(count(1, 1_000_000), 100),
})
export type ConflictFilter = v.InferInput<typeof ConflictFilter>

/** Returns the logged conflicts, newest first. */
export async function listConflicts(store: Store, filter: ConflictFilter = {}): Promise<Conflict[]> {
  const { limit, ...fields } = resolveOptions('replica.conflicts', ConflictFilter, filter)
  const rows = await store.read<Record<string, unknown>>(sql`
    select *
    from ${store.table('replica_conflict')}
    where ${matchingConflicts(fields)}
    order by at_ms desc, id desc
    limit ${limit}`)
  return rows.map(fromRow)
}

export function matchingConflicts({ collection, key }: ConflictFilter): Sql {
  const where = [
    sql`1 = 1`,
    ...(collection === undefined ? [] : [sql`collection = ${collection}`]),
    ...(key === undefined ? [] : [sql`record_key = ${key}`]),
  ]
  return sql.join(where, ' and ')
}

export async function showConflict(store: Store, id: string): Promise<Conflict | undefined> {
  checkArguments('replica.conflict', isText('id', id))
  const [row] = await store.read<Record<string, unknown>>(
    sql`select * from ${store.table('replica_conflict')} where id = ${id}`,
  )
  return row && fromRow(row)
}

/** Deletes the logged conflicts of one record, and returns their number. */
export function purgeConflicts(on: Store | Transaction, record: RecordId): Promise<number> {
  const { table } = 'store' in on ? on.store : on
  return on.execute(sql`delete from ${table('replica_conflict')} where ${matchingConflicts(record)}`)
}

export async function countConflicts(store: Store): Promise<number> {
  const [row] = await store.read<{ count: unknown }>(
    sql`select count(*) as count from ${store.table('replica_conflict')}`,
  )
  return Number(row?.count)
}

function fromRow(row: Record<string, unknown>): Conflict {
  return {
    id: String(row.id),
    collection: String(row.collection),
    key: String(row.record_key),
    policy: String(row.policy),
    sides: JSON.parse(String(row.sides)),
    decision: JSON.parse(String(row.decision)),
    atMs: Number(row.at_ms),
  }
}
