/** The SQL statements for the table `replica_record`. */

import { HoldfastError } from '../../core/errors/errors.ts'
import { replanned } from '../../store/sql/planner.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store, Transaction } from '../../store/store.ts'
import { decodeVector, type VersionVector } from '../crdt/index.ts'
import { storedMaxAgeMs } from './members.ts'
import { digestOf, isTombstone, type RecordId, type RecordState, recordState } from './record-state.ts'

interface RecordRow {
  readonly vector: string
  readonly siblings: string
}

export interface KeyedRow extends RecordRow {
  readonly collection: string
  readonly record_key: string
}

export interface RecordChange {
  readonly record: RecordId
  /** Undefined if the record had no row. */
  readonly before: RecordState | undefined
  readonly after: RecordState
}

const KEY_COLUMNS = [
  { name: 'collection', type: 'text' },
  { name: 'record_key', type: 'text' },
] as const

const COLUMNS = [
  ...KEY_COLUMNS,
  { name: 'vector', type: 'text' },
  { name: 'siblings', type: 'text' },
  { name: 'dead', type: 'integer' },
  { name: 'key_hash', type: 'bigint' },
  { name: 'digest', type: 'bigint' },
] as const

export function readRows<Row extends object>(on: Store | Transaction, statement: Sql): Promise<Row[]> {
  return 'store' in on ? on.query<Row>(statement) : on.read<Row>(statement)
}

/** The size of a row's state in bytes. */
export function rowBytes({ dialect }: Store): Sql {
  return dialect.name === 'postgres'
    ? sql`octet_length(vector) + octet_length(siblings)`
    : sql`length(cast(vector as blob)) + length(cast(siblings as blob))`
}

/**
 * Returns the states in the order of `records`. With `tryLock`, it locks the rows until COMMIT, and treats a row
 * that another transaction has locked as missing.
 */
export async function loadRecords(
  on: Store | Transaction,
  records: readonly RecordId[],
  { tryLock = false } = {},
): Promise<(RecordState | undefined)[]> {
  if (records.length === 0) return []
  const { table, dialect } = 'store' in on ? on.store : on
  const wanted = dialect.rowsAs(
    'wanted',
    KEY_COLUMNS,
    records.map(({ collection, key }) => [collection, key]),
  )
  const rows = await readRows<KeyedRow>(
    on,
    replanned(sql`
      select r.collection, r.record_key, r.vector, r.siblings
      from ${wanted}
      cross join ${table('replica_record')} as r
      where r.collection = wanted.collection
        and r.record_key = wanted.record_key ${tryLock ? dialect.forUpdate({ skipLocked: true }) : sql``}`),
  )
  const found = new Map(rows.map((row) => [nameOf(row.collection, row.record_key), decodeRow(row)]))
  return records.map(({ collection, key }) => found.get(nameOf(collection, key)))
}

function nameOf(collection: string, key: string): string {
  return `${collection}\0${key}`
}

/** Returns undefined if the record has no row, because it was never stored here or has been pruned. */
export async function loadRecord(
  on: Store | Transaction,
  { collection, key }: RecordId,
): Promise<RecordState | undefined> {
  const store = 'store' in on ? on.store : on
  const statement = sql`
    select vector, siblings
    from ${store.table('replica_record')}
    where collection = ${collection}
      and record_key = ${key}`
  const [row] = await readRows<RecordRow>(on, statement)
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
    if ((await saveRecords(tx, [{ record, before, after }])).length === 1) return before
  }
  throw new HoldfastError('SERIALIZATION_FAILURE', undefined, {
    cause: new Error('other transactions created and deleted the record during each of three attempts'),
  })
}

/**
 * Like `changeRecord`, but `change` runs once, because it may have effects of its own in `tx`. If there is no row, an
 * empty one is inserted first, so that other writers wait for it.
 */
export async function changeRecordOnce(
  tx: Transaction,
  record: RecordId,
  change: (state: RecordState) => Promise<RecordState>,
): Promise<RecordState | undefined> {
  const found = await changeRecord(tx, record, (state) =>
    state === undefined ? recordState.empty : undefined,
  )
  const before = found ?? recordState.empty
  const after = await change(before).catch(async (error: unknown) => {
    // Remove the empty placeholder row, because the application may catch the error and commit. A failure of
    // this DELETE can be ignored, because the transaction then cannot commit.
    if (found === undefined) await deleteRow(tx, record).catch(() => {})
    throw error
  })
  await saveRecords(tx, [{ record, before, after }])
  return found
}

async function deleteRow(tx: Transaction, { collection, key }: RecordId): Promise<void> {
  await tx.execute(sql`
    delete from ${tx.store.table('replica_record')}
    where collection = ${collection}
      and record_key = ${key}`)
}

/** Marks a record that has arrived before its collection was declared (see early-records.ts). The caller has locked it. */
export async function setEarly(
  tx: Transaction,
  { collection, key }: RecordId,
  isEarly: boolean,
): Promise<void> {
  await tx.execute(sql`
    update ${tx.store.table('replica_record')}
    set is_early = ${isEarly ? 1 : null}
    where collection = ${collection}
      and record_key = ${key}`)
}

async function lockRecord(tx: Transaction, { collection, key }: RecordId): Promise<RecordState | undefined> {
  const { dialect } = tx.store
  const [row] = await tx.query<RecordRow>(sql`
    select vector, siblings
    from ${tx.store.table('replica_record')}
    where collection = ${collection}
      and record_key = ${key}
    ${dialect.forUpdate()}`)
  return row && decodeRow(row)
}

/**
 * Stores changes, and returns those that it has stored. The caller has locked the existing rows. A new record is
 * not stored if another transaction has created it meanwhile.
 */
export async function saveRecords<Change extends RecordChange>(
  tx: Transaction,
  changes: readonly Change[],
): Promise<Change[]> {
  const created = changes.filter(({ before }) => before === undefined)
  const updated = changes.filter(({ before }) => before !== undefined)
  const replace = sql`
    update
    set vector = excluded.vector,
      siblings = excluded.siblings,
      dead = excluded.dead,
      digest = excluded.digest,
      changed_at_ms = excluded.changed_at_ms,
      retention_ms = excluded.retention_ms`
  return [...(await upsert(tx, created, sql`nothing`)), ...(await upsert(tx, updated, replace))]
}

/** Inserts in the order of the keys, so that two exchanges that create the same records cannot deadlock. */
async function upsert<Change extends RecordChange>(
  tx: Transaction,
  changes: readonly Change[],
  onConflict: Sql,
): Promise<readonly Change[]> {
  if (changes.length === 0) return []
  const { store } = tx
  const rows = await tx.query<{ collection: string; record_key: string }>(sql`
    insert into ${store.table('replica_record')} (${sql.names(COLUMNS)}, changed_at_ms, retention_ms)
    select
      ${sql.names(COLUMNS)}, ${store.dialect.nowMs},
      case when dead = 1 then coalesce(${storedMaxAgeMs(store)}, 0) else 0 end
    from ${store.dialect.rowsAs('given', COLUMNS, changes.map(encodeRow))}
    order by collection, record_key
    on conflict (collection, record_key) do ${onConflict}
    returning collection, record_key`)
  if (rows.length === changes.length) return changes
  const stored = new Set(rows.map((row) => nameOf(row.collection, row.record_key)))
  return changes.filter(({ record }) => stored.has(nameOf(record.collection, record.key)))
}

/** Returns the values of `COLUMNS`. */
function encodeRow({ record, after }: RecordChange) {
  const { context, alive } = recordState.encode(after) as { context: unknown; alive: unknown }
  const { keyHash, digest } = digestOf(record, after)
  const dead = isTombstone(after) ? 1 : 0
  return [
    record.collection,
    record.key,
    JSON.stringify(context),
    JSON.stringify(alive),
    dead,
    keyHash,
    digest,
  ]
}

/** Returns the encoded state, as members send it. */
export function parseRow(row: RecordRow): unknown {
  return { context: JSON.parse(row.vector), alive: JSON.parse(row.siblings) }
}

function decodeRow(row: RecordRow): RecordState {
  return recordState.decode(parseRow(row))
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
