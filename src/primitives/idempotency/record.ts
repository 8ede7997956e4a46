import { HoldfastError } from '../../core/errors/errors.ts'
import { Sql, sql } from '../../store/sql/sql.ts'
import type { Store, Transaction } from '../../store/store.ts'
import { RECORD_RETENTION_MS } from './expiry.ts'
import type { IdempotencyRecordKey } from './record-key.ts'

export interface IdempotencyRecordOptions extends IdempotencyRecordKey {
  /**
   * Set this to make the call fail if your lease was taken over. Recording a new idempotency record also
   * keeps other processes from acquiring the lease until the transaction ends.
   */
  readonly lease?: LeaseEpoch
  /** The earliest age at which the record is deleted. Default: 7 days. */
  readonly retentionMs?: number
}

export interface LeaseEpoch {
  readonly scope: string
  readonly name: string
  readonly epoch: bigint
  /** If set, the owner must match too. After a restore or failover, another owner can get the same epoch. */
  readonly owner?: string
  /**
   * Identifies the database server's process. If set, the call fails after the server has restarted or failed
   * over.
   */
  readonly serverRun?: number
}

export interface StoredIdempotencyRecord {
  /** The text that `storeRecordResult` wrote, or null. */
  readonly result: string | null
  /** The epoch of the lease under which the record was written, or 0. */
  readonly epoch: bigint
}

export type Recorded = { readonly kind: 'first' } | ({ readonly kind: 'repeated' } & StoredIdempotencyRecord)

/**
 * Writes an idempotency record in the business transaction, before the business writes.
 *
 * If several transactions record the same key, only one of them commits with the result `first`. A concurrent
 * call waits for that transaction. It returns `repeated` after a commit, and `first` after a rollback. With
 * `lease`, the row is inserted only if the lease still has that epoch, and a takeover waits until this
 * transaction has ended.
 *
 * A new idempotency record costs one statement, and a duplicate costs two.
 * @throws STALE_EPOCH with outcome `not-applied`. Do not catch it inside the transaction.
 */
export async function writeIdempotencyRecord(
  tx: Transaction,
  { id, ...options }: IdempotencyRecordOptions,
): Promise<Recorded> {
  const stored = (await writeIdempotencyRecords(tx, { ...options, ids: [id] })).repeated.get(id)
  return stored === undefined ? { kind: 'first' } : { kind: 'repeated', ...stored }
}

export interface IdempotencyRecordsOptions extends Omit<IdempotencyRecordOptions, 'id'> {
  /** The ids of the idempotency records. The list must not contain duplicates. */
  readonly ids: readonly string[]
  /** The `result` of each new record. Default: null. */
  readonly results?: ReadonlyMap<string, string | null>
}

export interface RecordedIds {
  /** The ids that were not recorded before. */
  readonly first: ReadonlySet<string>
  /** The ids that were already recorded, with their stored idempotency records. */
  readonly repeated: ReadonlyMap<string, StoredIdempotencyRecord>
}

/**
 * Writes several idempotency records, each with the guarantee of `writeIdempotencyRecord`. Sends one
 * statement, and a second statement if some idempotency records were already recorded.
 * @throws STALE_EPOCH if the lease has a newer epoch
 */
export async function writeIdempotencyRecords(
  tx: Transaction,
  options: IdempotencyRecordsOptions,
): Promise<RecordedIds> {
  const { ids, lease } = options
  const first = new Set<string>()
  const repeated = new Map<string, StoredIdempotencyRecord>()
  let open = ids
  for (let attempt = 1; attempt <= 2 && open.length > 0; attempt++) {
    for (const id of await insertIdempotencyRecords(tx, options, open)) first.add(id)
    open = open.filter((id) => !first.has(id))
    if (open.length === 0) break
    for (const { id, stored } of await findIdempotencyRecords(tx, options, open)) repeated.set(id, stored)
    open = open.filter((id) => !repeated.has(id))
    if (open.length > 0 && lease !== undefined) await assertEpoch(tx, lease)
    // The remaining idempotency records were pruned between the two statements, so they can be inserted
    // again.
  }
  if (open.length > 0)
    throw new HoldfastError('SERIALIZATION_FAILURE', undefined, {
      cause: new Error('idempotency records were pruned twice while they were being recorded'),
    })
  return { first, repeated }
}

/**
 * Stores the result of an idempotency record, so that `writeIdempotencyRecord` can return it for duplicates.
 * Call this function only after `writeIdempotencyRecord` has returned `first`, in the same transaction.
 */
export function storeRecordResult(
  tx: Transaction,
  { scope, id, phase = '' }: IdempotencyRecordKey,
  result: string,
): void {
  const update = async () => sql`
    update ${tx.store.table('idempotency_record')}
    set result = ${result}
    where scope = ${scope}
      and id = ${id}
      and phase = ${phase}`
  tx.beforeCommit(Object.assign(update, { queuedBy: 'once' }), undefined)
}

const COLUMNS = ['scope', 'id', 'phase', 'epoch', 'recorded_at_ms', 'retention_ms', 'result']

/**
 * Inserts the idempotency records that are not recorded yet, and returns their ids. If a lease is given,
 * inserts them only if the lease still has the caller's epoch.
 *
 * The INSERT reads the lease FOR KEY SHARE, so checking and locking it need no extra statement. On PostgreSQL
 * this lock allows renewals, which update no key column. It blocks a takeover, which locks FOR UPDATE. The
 * epoch therefore cannot change before COMMIT.
 *
 * If a takeover has already started, the INSERT waits for it, finds the new epoch and inserts nothing. The
 * snapshot of the INSERT is then out of date, so the caller needs a second statement to find out why nothing
 * was inserted. On SQLite, a concurrent takeover is impossible, because this transaction is the only writer.
 *
 * The ids are inserted in sorted order, so that two transactions cannot deadlock.
 */
async function insertIdempotencyRecords(
  tx: Transaction,
  options: IdempotencyRecordsOptions,
  ids: readonly string[],
): Promise<string[]> {
  const { scope, phase = '', lease, results, retentionMs = RECORD_RETENTION_MS } = options
  const { dialect } = tx.store
  const table = tx.store.table('idempotency_record')
  const [only = ''] = ids
  const many = ids.length > 1
  const sources = [
    lease && heldLease(tx, lease),
    many &&
      dialect.rowsAs(
        'wanted',
        [
          { name: 'id', type: 'text' },
          { name: 'result', type: 'text' },
        ],
        [...ids].sort().map((id) => [id, results?.get(id) ?? null]),
      ),
  ].filter((source) => source instanceof Sql)
  const from = sources.length > 0 ? sql` from ${sql.join(sources)}` : sql``
  const id = many ? sql`wanted.id` : sql`${only}`
  const result = many ? sql`wanted.result` : sql`${results?.get(only) ?? null}`
  const select = sql`
    select ${scope}, ${id}, ${phase}, ${lease?.epoch ?? 0n}, ${dialect.nowMs}, ${BigInt(retentionMs)}, ${result}${from}
    where 1 = 1`
  if (!many) {
    const changed = await tx.execute(
      dialect.insertSelect(table, COLUMNS, select, { skipExisting: '(scope, id, phase)' }),
    )
    return changed === 1 ? [only] : []
  }
  const rows = await tx.query<{ id: string }>(
    dialect.insertSelect(table, COLUMNS, select, { skipExisting: '(scope, id, phase)', returning: ['id'] }),
  )
  return rows.map((row) => row.id)
}

/** Locks the lease in a subquery, so that the lock is acquired before any id is inserted. */
function heldLease({ store }: Transaction, lease: LeaseEpoch): Sql {
  return sql`(
    select epoch
    from ${store.table('lease')}
    where scope = ${lease.scope}
      and name = ${lease.name}
      and epoch = ${lease.epoch}
      and ${isHolder(store, lease)}
    ${store.dialect.forKeyShare}
  ) as held`
}

/** Returns the stored idempotency records of these ids. @throws STALE_EPOCH */
async function findIdempotencyRecords(
  tx: Transaction,
  { scope, phase = '', lease }: Omit<IdempotencyRecordOptions, 'id'>,
  ids: readonly string[],
): Promise<{ id: string; stored: StoredIdempotencyRecord }[]> {
  const { store } = tx
  const leaseEpoch = lease ? currentEpoch(store, lease) : sql`null`
  // Without statistics, PostgreSQL before version 17 may search a list by reading the whole scope.
  const isWanted =
    ids.length === 1 ? sql`id = ${ids[0] as string}` : store.dialect.isOneOf(sql.ident('id'), 'text', ids)
  const rows = await tx.query<IdempotencyRecordRow>(sql`
    select id, epoch, result, (${leaseEpoch}) as lease_epoch
    from ${store.table('idempotency_record')}
    where scope = ${scope}
      and phase = ${phase}
      and ${isWanted}`)
  return rows.map((row) => {
    if (lease !== undefined) refuseStale(lease, row.lease_epoch)
    return { id: row.id, stored: { result: row.result, epoch: BigInt(row.epoch) } }
  })
}

interface IdempotencyRecordRow {
  readonly id: string
  readonly epoch: DatabaseInteger
  readonly result: string | null
  readonly lease_epoch: DatabaseInteger | null
}

type DatabaseInteger = string | number | bigint

async function assertEpoch(tx: Transaction, lease: LeaseEpoch): Promise<void> {
  const [row] = await tx.query<{ epoch: DatabaseInteger }>(currentEpoch(tx.store, lease))
  refuseStale(lease, row?.epoch ?? null)
}

/**
 * Returns a query for the current epoch of the lease. After a restore or failover, another owner can have the
 * same epoch as the caller. The query returns no row in that case.
 */
function currentEpoch(store: Store, lease: LeaseEpoch): Sql {
  return sql`
    select epoch
    from ${store.table('lease')}
    where scope = ${lease.scope}
      and name = ${lease.name}
      and (epoch <> ${lease.epoch} or ${isHolder(store, lease)})`
}

function isHolder({ dialect }: Store, { owner, serverRun }: LeaseEpoch): Sql {
  const isOwner = owner === undefined ? sql`1 = 1` : sql`owner = ${owner}`
  return serverRun === undefined ? isOwner : sql`(${isOwner} and ${dialect.serverRun} = ${serverRun})`
}

function refuseStale({ scope, name, epoch }: LeaseEpoch, found: DatabaseInteger | null): void {
  const current = found === null ? undefined : BigInt(found)
  if (current !== epoch)
    throw new HoldfastError('STALE_EPOCH', {
      subject: `lease "${name}" of "${scope}"`,
      presented: epoch,
      current,
    })
}
