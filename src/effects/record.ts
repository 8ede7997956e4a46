import * as v from 'valibot'
import { HoldfastError } from '../core/errors.ts'
import { type EntriesOf, resolveOptions, storedToken, valueThat } from '../core/option-schemas.ts'
import { stepsIn } from '../store/call-in.ts'
import { Sql, sql } from '../store/sql.ts'
import { execute, query, type Steps } from '../store/steps.ts'
import type { Store } from '../store/store.ts'
import type { AnyTransaction, Transaction } from '../store/transaction.ts'
import { type EffectKey, effectKeyEntries } from './effect-key.ts'

export interface EffectOptions extends EffectKey {
  /**
   * The attempt that does it, where attempts are counted (a saga). An effect recorded under a newer one then refuses
   * this one. Default: the epoch of `lease`, or 0, and no such comparison.
   */
  readonly epoch?: bigint
  /** The lease under which it is done. It must still have this epoch, and keeps it until COMMIT. */
  readonly lease?: LeaseEpoch
}

export interface LeaseEpoch {
  readonly scope: string
  readonly name: string
  readonly epoch: bigint
  /** Compared too if it is given, because an epoch can recur for another owner after the store went back in time. */
  readonly owner?: string
  /** If it is given, a server that has restarted or taken over since this run refuses the lease. */
  readonly serverRun?: number
}

const { id: effectId, ...sharedEntries } = {
  ...effectKeyEntries,
  epoch: v.optional(storedToken),
  lease: v.optional(
    valueThat<LeaseEpoch>('a lease whose epoch is a bigint', (value) =>
      v.is(storedToken, (value as LeaseEpoch | null)?.epoch),
    ),
  ),
}
const OneOptions = v.object({ ...sharedEntries, id: effectId } satisfies EntriesOf<EffectOptions>)
const ManyOptions = v.object({
  ...sharedEntries,
  ids: v.pipe(
    v.array(effectId, 'must be an array'),
    v.check((ids) => new Set(ids).size === ids.length, 'must be without duplicates'),
  ),
} satisfies EntriesOf<EffectsOptions>)

export interface StoredEffect {
  /** The text that `storeEffectResult` wrote, or null. */
  readonly result: string | null
  /** The epoch it was recorded under. */
  readonly epoch: bigint
}

export type Recorded = { readonly kind: 'first' } | ({ readonly kind: 'repeated' } & StoredEffect)

/**
 * Records an effect in the business transaction, before the business writes.
 *
 * Guarantee: of all transactions that record one key, one commits as the first. A concurrent call waits for
 * that transaction. It returns `repeated` after a commit, and `first` after a rollback. With `lease`, the row is inserted
 * only if the lease has that epoch, and no take-over can finish before this transaction has ended.
 * Bounds: one statement; two when it was done before.
 * @throws STALE_EPOCH, outcome `not-applied`: let it end the transaction
 */
export function recordEffect(tx: AnyTransaction, options: EffectOptions): Promise<Recorded> {
  return stepsIn(tx, { subject: 'recordEffect', store: 'tables' }, (open) => recordOne(open, options))
}

export function* recordOne(tx: Transaction, options: EffectOptions): Steps<Recorded> {
  const { id, lease } = resolveOptions('recordEffect', OneOptions, options)
  for (let attempt = 1; attempt <= 2; attempt++) {
    if ((yield* insertEffects(tx, options, [id])).length === 1) return { kind: 'first' }
    const [found] = yield* findEffects(tx, options, [id])
    if (found !== undefined) return { kind: 'repeated', ...found.stored }
    if (lease !== undefined) yield* assertEpoch(tx, lease)
    // Pruned between the two statements: it is free again.
  }
  throw new HoldfastError('SERIALIZATION_FAILURE', undefined, {
    cause: new Error('the effect was pruned twice while it was being recorded'),
  })
}

export interface EffectsOptions extends Omit<EffectOptions, 'id'> {
  /** Without duplicates. */
  readonly ids: readonly string[]
}

export interface RecordedEffects {
  /** The ids that this transaction is the first to record. */
  readonly first: ReadonlySet<string>
  /** The other ids, with their stored effects. */
  readonly repeated: ReadonlyMap<string, StoredEffect>
}

/**
 * Records many effects: the same guarantee for each, one statement for all, a second one only when some were
 * done before.
 * @throws STALE_EPOCH when the lease, or one of the effects, has a newer epoch
 */
export function recordEffects(tx: AnyTransaction, options: EffectsOptions): Promise<RecordedEffects> {
  return stepsIn(tx, { subject: 'recordEffects', store: 'tables' }, (open) => recordMany(open, options))
}

function* recordMany(tx: Transaction, options: EffectsOptions): Steps<RecordedEffects> {
  const { ids, lease } = resolveOptions('recordEffects', ManyOptions, options)
  const first = new Set<string>()
  const repeated = new Map<string, StoredEffect>()
  let open = ids
  for (let attempt = 1; attempt <= 2 && open.length > 0; attempt++) {
    for (const id of yield* insertEffects(tx, options, open)) first.add(id)
    open = open.filter((id) => !first.has(id))
    if (open.length === 0) break
    for (const { id, stored } of yield* findEffects(tx, options, open)) repeated.set(id, stored)
    open = open.filter((id) => !repeated.has(id))
    if (open.length > 0 && lease !== undefined) yield* assertEpoch(tx, lease)
    // Pruned between the two statements: they are free again.
  }
  if (open.length > 0)
    throw new HoldfastError('SERIALIZATION_FAILURE', undefined, {
      cause: new Error('effects were pruned twice while they were being recorded'),
    })
  return { first, repeated }
}

const COLUMNS = ['scope', 'id', 'phase', 'epoch', 'recorded_at_ms']

/**
 * Inserts the missing effects if the lease has the epoch, and returns their ids.
 *
 * The lease is read FOR KEY SHARE, so the check and the hold cost no statement of their own. On PostgreSQL that lock
 * lets renewals pass (an update of no key column) and blocks a takeover, which asks FOR UPDATE: so the
 * epoch that was checked is still the epoch at COMMIT. Had a take-over begun before, this statement waits for it, goes
 * on to the new version of the row, finds another epoch and inserts nothing. The statement's snapshot is then out of date,
 * so a second statement finds the reason. On SQLite this transaction is the only writer.
 *
 * Two transactions that record several ids each take them in one order, and so cannot wait in a circle.
 */
function* insertEffects(
  tx: Transaction,
  options: Omit<EffectOptions, 'id'>,
  ids: readonly string[],
): Steps<string[]> {
  const { scope, phase = '', epoch, lease } = options
  const { dialect } = tx.store
  const table = tx.store.table('effect')
  const [only = ''] = ids
  const many = ids.length > 1
  const sources = [
    lease && heldLease(tx, lease),
    many &&
      dialect.rowsAs(
        'wanted',
        [{ name: 'id', type: 'text' }],
        [...ids].sort().map((id) => [id]),
      ),
  ].filter((source) => source instanceof Sql)
  const from = sources.length > 0 ? sql` from ${sql.join(sources)}` : sql``
  const id = many ? sql`wanted.id` : sql`${only}`
  const select = sql`select ${scope}, ${id}, ${phase}, ${epoch ?? lease?.epoch ?? 0n}, ${dialect.nowMs}${from} where 1 = 1`
  if (!many) {
    const changed = yield* execute(tx, dialect.insertSelect(table, COLUMNS, select, { onConflict: 'ignore' }))
    return changed === 1 ? [only] : []
  }
  const rows = yield* query<{ id: string }>(
    tx,
    dialect.insertSelect(table, COLUMNS, select, { onConflict: 'ignore', returning: ['id'] }),
  )
  return rows.map((row) => row.id)
}

/** The lock is in the subquery, where it is taken before any row of the list is looked at. */
function heldLease({ store }: Transaction, lease: LeaseEpoch): Sql {
  return sql`(select epoch from ${store.table('lease')} where scope = ${lease.scope} and name = ${lease.name}
    and epoch = ${lease.epoch} and ${isHolder(store, lease)}${store.dialect.forKeyShare}) as held`
}

/** Returns the stored effects of these ids. @throws STALE_EPOCH */
function* findEffects(
  tx: Transaction,
  { scope, phase = '', epoch, lease }: Omit<EffectOptions, 'id'>,
  ids: readonly string[],
): Steps<{ id: string; stored: StoredEffect }[]> {
  const { store } = tx
  const leaseEpoch = lease ? currentEpoch(store, lease) : sql`null`
  const rows = yield* query<EffectRow>(
    tx,
    sql`select id, epoch, result, (${leaseEpoch}) as lease_epoch from ${store.table('effect')}
      where scope = ${scope} and phase = ${phase} and ${store.dialect.isOneOf(sql.ident('id'), 'text', ids)}`,
  )
  return rows.map((row) => {
    if (lease !== undefined) refuseStale(lease, row.lease_epoch)
    const stored = { result: row.result, epoch: BigInt(row.epoch) }
    if (epoch !== undefined && stored.epoch > epoch) {
      throw new HoldfastError('STALE_EPOCH', {
        subject: `effect "${row.id}" of "${scope}"`,
        presented: epoch,
        current: stored.epoch,
      })
    }
    return { id: row.id, stored }
  })
}

interface EffectRow {
  readonly id: string
  readonly epoch: DatabaseInteger
  readonly result: string | null
  readonly lease_epoch: DatabaseInteger | null
}

type DatabaseInteger = string | number | bigint

function* assertEpoch(tx: Transaction, lease: LeaseEpoch): Steps<void> {
  const [row] = yield* query<{ epoch: DatabaseInteger }>(tx, currentEpoch(tx.store, lease))
  refuseStale(lease, row?.epoch ?? null)
}

/** Selects no row if another owner has the same epoch: the store has then lost the caller's lease. */
function currentEpoch(store: Store, lease: LeaseEpoch): Sql {
  return sql`select epoch from ${store.table('lease')}
    where scope = ${lease.scope} and name = ${lease.name} and (epoch <> ${lease.epoch} or ${isHolder(store, lease)})`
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
