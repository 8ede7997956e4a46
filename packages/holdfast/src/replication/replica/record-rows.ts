/** The SQL statements for the table `replica_record`. */

import { HoldfastError } from '../../core/errors/errors.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store, Transaction } from '../../store/store.ts'
import { decodeVector, encodeVector, type VersionVector } from '../crdt/index.ts'
import { storedMaxAgeMs } from './members.ts'
import { digestOf, isTombstone, type RecordId, type RecordState, recordState } from './record-state.ts'

interface RecordRow {
  readonly vector: string
  readonly siblings: string
}

/** Returns undefined if the record has no row, because it was never stored here or has been pruned. */
export async function loadRecord(
  on: Store | Transaction,
  { collection, key }: RecordId,
): Promise<RecordState | undefined> {
  const store = 'store' in on ? on.store : on
  const statement = sql`select vector, siblings from ${store.table('replica_record')}
    where collection = ${collection} and record_key = ${key}`
  const [row] = 'store' in on ? await on.query<RecordRow>(statement) : await on.read<RecordRow>(statement)
  return row && decodeRow(row)
}

/**
 * Changes a record and returns its previous state. `change` receives the stored state, or undefined if there
 * is no row. It returns the new state, or undefined to change nothing.
 *
 * The row stays locked until COMMIT, so each writer sees the result of the previous writer.
 *
 * `change` may run again if two writers create the record concurrently. At read committed, the second writer
 * rereads the row here. At stronger isolation levels, the store retries its whole transaction.
 */
export async function changeRecord(
  tx: Transaction,
  record: RecordId,
  change: (state: RecordState | undefined) => RecordState | undefined | Promise<RecordState | undefined>,
): Promise<RecordState | undefined> {
  for (let attempt = 1; attempt <= 3; attempt++) {
    const before = await lockRecord(tx, record)
    const after = await change(before)
    if (after === undefined) return before
    if (before !== undefined) {
      await updateRecord(tx, record, after)
      return before
    }
    if (await insertRecord(tx, record, after)) return undefined
  }
  throw new HoldfastError('SERIALIZATION_FAILURE', undefined, {
    cause: new Error('other transactions created and deleted the record during each of three attempts'),
  })
}

async function lockRecord(tx: Transaction, { collection, key }: RecordId): Promise<RecordState | undefined> {
  const { dialect } = tx.store
  const [row] = await tx.query<RecordRow>(
    sql`select vector, siblings from ${tx.store.table('replica_record')}
      where collection = ${collection} and record_key = ${key}${dialect.forUpdate()}`,
  )
  return row && decodeRow(row)
}

async function updateRecord(tx: Transaction, record: RecordId, state: RecordState): Promise<void> {
  const { vector, siblings, dead, bucket, digest } = encodeRow(record, state)
  await tx.execute(
    sql`update ${tx.store.table('replica_record')}
      set vector = ${vector}, siblings = ${siblings}, dead = ${dead}, bucket = ${bucket}, digest = ${digest},
        changed_at_ms = ${tx.store.dialect.nowMs}, retention_ms = ${retentionOf(tx.store, state)}
      where collection = ${record.collection} and record_key = ${record.key}`,
  )
}

async function insertRecord(tx: Transaction, record: RecordId, state: RecordState): Promise<boolean> {
  const { vector, siblings, dead, bucket, digest } = encodeRow(record, state)
  const { dialect } = tx.store
  const changed = await tx.execute(
    dialect.insertSelect(
      tx.store.table('replica_record'),
      [
        'collection',
        'record_key',
        'vector',
        'siblings',
        'dead',
        'bucket',
        'digest',
        'changed_at_ms',
        'retention_ms',
      ],
      sql`select ${record.collection}, ${record.key}, ${vector}, ${siblings}, ${dead}, ${bucket}, ${digest}, ${dialect.nowMs}, ${retentionOf(tx.store, state)} where 1 = 1`,
      { skipExisting: '(collection, record_key)' },
    ),
  )
  return changed === 1
}

function retentionOf(store: Store, state: RecordState): Sql {
  return isTombstone(state) ? sql`coalesce(${storedMaxAgeMs(store)}, 0)` : sql`0`
}

function encodeRow(record: RecordId, state: RecordState) {
  const { alive } = recordState.encode(state) as { alive: unknown }
  return {
    vector: JSON.stringify(encodeVector(state.context)),
    siblings: JSON.stringify(alive),
    dead: isTombstone(state) ? 1 : 0,
    ...digestOf(record, state),
  }
}

function decodeRow(row: RecordRow): RecordState {
  return recordState.decode({ context: JSON.parse(row.vector), alive: JSON.parse(row.siblings) })
}

export function decodeContextColumn(text: string): VersionVector {
  return decodeVector(JSON.parse(text))
}

export interface RecordCounts {
  readonly records: number
  /** Rows of deleted records that are not pruned yet. */
  readonly tombstones: number
}

export async function countRecords(store: Store): Promise<RecordCounts> {
  const rows = await store.read<{ dead: unknown; count: unknown }>(
    sql`select dead, count(*) as count from ${store.table('replica_record')} group by dead`,
  )
  const count = (dead: number): number => Number(rows.find((row) => Number(row.dead) === dead)?.count ?? 0)
  return { records: count(0), tombstones: count(1) }
}
