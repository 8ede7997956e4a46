import { durationMs } from '../../core/validation/option-schemas.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store, Transaction } from '../../store/store.ts'
import { deleteExpiredHeartbeats, fromHeartbeat, isLeased } from './heartbeat.ts'
import { type GrantedRow, type Lease, toLease } from './lease.ts'
import { TTL_MIN_MS } from './lease-deadline.ts'
import { limitDeadlines } from './limit-deadlines.ts'
import { ownerInProcess } from './owner.ts'

export const leaseTtlMs = durationMs({ min: TTL_MIN_MS })

export interface AcquireOptions {
  readonly scope: string
  readonly name: string
  /** A label for the owner. Processes never share a lease, even if they use the same label. */
  readonly owner: string
  readonly ttlMs: number
  /** The timeout, including the wait for open transactions of the former holder. Default: `ttlMs`. */
  readonly timeoutMs?: number
}

/**
 * Acquires the lease. Returns undefined while another owner holds it.
 *
 * Guarantee: at most one owner holds a lease that has not expired, according to the store's clock. Each
 * acquisition of an expired or released lease raises the epoch, even if the owner is the same. If the owner
 * still holds the lease, the call renews it and keeps the epoch. It is therefore safe to repeat a call whose
 * reply was lost.
 *
 * On PostgreSQL, acquiring the lease waits up to `timeoutMs` if the former holder has written an idempotency
 * record in a transaction that is still open.
 * @throws TRANSACTION_TIMEOUT if that transaction stays open
 * @throws COMMIT_UNKNOWN: the lease may be held until it expires
 */
export async function acquireLease(store: Store, options: AcquireOptions): Promise<Lease | undefined> {
  const { scope, name, ttlMs, timeoutMs = ttlMs } = options
  const owner = ownerInProcess(options.owner)
  const [lease] = await acquireAll(store, {
    scope,
    names: [name],
    owner,
    ttlMs,
    timeoutMs,
    skipLocked: false,
  })
  return lease
}

interface AcquireAllOptions {
  readonly scope: string
  readonly names: readonly string[]
  readonly owner: string
  readonly ttlMs: number
  readonly timeoutMs: number
  /** If true, skips a lease instead of waiting for the open transactions of its former holder. */
  readonly skipLocked: boolean
  /** The epoch of a lease that has no row yet. Default 1. */
  readonly firstEpoch?: bigint
  readonly signal?: AbortSignal | undefined
}

/** Acquires all free leases of `names` in one transaction. */
export async function acquireAll(store: Store, options: AcquireAllOptions): Promise<Lease[]> {
  const { scope, owner, timeoutMs, skipLocked, firstEpoch = 1n, signal } = options
  const ttlMs = Math.floor(options.ttlMs)
  // All processes lock the names in the same order, so that they cannot deadlock.
  const names = [...options.names].sort()
  const limits = { timeoutMs, urgent: true, ...(signal && { signal }) }
  await deleteExpiredHeartbeats(store, limits)
  return store.transaction(
    async (tx) => {
      const sentAtMs = store.clock.monotonic()
      const renewed = await renewOwn(tx, { scope, names, owner, ttlMs })
      if (renewed < names.length) {
        const ended = await lockExpired(tx, { scope, names }, skipLocked)
        if (ended.length > 0) await takeOver(tx, { scope, names: ended, owner, ttlMs })
        if (renewed + ended.length < names.length)
          await insertMissing(tx, { scope, names, owner, ttlMs }, firstEpoch)
      }
      const leases = await readOwn(tx, { scope, names, owner, ttlMs }, sentAtMs)
      if (leases.length < names.length) await limitDeadlines(tx, scope, names)
      return leases
    },
    { isolation: 'read-committed', ...limits },
  )
}

interface Names {
  readonly scope: string
  readonly names: readonly string[]
}

interface LeaseGrant extends Names {
  readonly owner: string
  readonly ttlMs: number
}

/**
 * Renews the leases that the owner still holds. This UPDATE does not wait for the owner's open transactions,
 * because it does not conflict with their KEY SHARE locks.
 */
function renewOwn(tx: Transaction, { scope, names, owner, ttlMs }: LeaseGrant): Promise<number> {
  const { store } = tx
  return tx.execute(sql`
    update ${store.table('lease')}
    set until_ms = ${store.dialect.nowMs} + ${ttlMs}, ttl_ms = ${ttlMs}
    where scope = ${scope}
      and ${nameIn(store, names)}
      and owner = ${owner}
      and ${isLeased(store)}`)
}

/**
 * Locks the expired leases before this owner takes them over, and returns their names.
 *
 * On PostgreSQL, FOR UPDATE makes the takeover wait for the former holder's transactions, which lock the row
 * FOR KEY SHARE. A plain UPDATE would not wait, because it only locks FOR NO KEY UPDATE. After the wait,
 * PostgreSQL checks the WHERE clause again on the newest row version.
 *
 * The lock also makes PostgreSQL treat the following UPDATE as a change of the key. The former holder
 * therefore cannot lock the old row version later. It sees the new epoch (read committed) or fails with 40001
 * (stricter levels). Do not acquire this lock inside a savepoint.
 * @see PostgreSQL manual, Explicit Locking, Row-Level Locks; access/heap/README.tuplock
 */
async function lockExpired(tx: Transaction, { scope, names }: Names, skipLocked: boolean): Promise<string[]> {
  const { store } = tx
  const rows = await tx.query<{ name: string }>(sql`
    select name
    from ${store.table('lease')}
    where scope = ${scope}
      and ${nameIn(store, names)}
      and until_ms <= ${store.dialect.nowMs}
      and (until_ms <= 0 or (select 1 ${fromHeartbeat(store, sql`heartbeat`)}) is null)
    order by name
    ${store.dialect.forUpdate({ skipLocked: skipLocked && store.dialect.skipLocked })}`)
  return rows.map((row) => row.name)
}

async function takeOver(tx: Transaction, { scope, names, owner, ttlMs }: LeaseGrant): Promise<void> {
  const { store } = tx
  await tx.execute(sql`
    update ${store.table('lease')}
    set epoch = epoch + 1,
      owner = ${owner},
      heartbeat = null,
      until_ms = ${store.dialect.nowMs} + ${ttlMs},
      ttl_ms = ${ttlMs}
    where scope = ${scope}
      and ${nameIn(store, names)}`)
}

/**
 * Creates the leases that do not have a row yet. If two processes insert the same lease concurrently, the
 * second waits for the first and then inserts nothing.
 */
async function insertMissing(
  tx: Transaction,
  { scope, names, owner, ttlMs }: LeaseGrant,
  epoch: bigint,
): Promise<void> {
  const { store } = tx
  const { dialect } = store
  const wanted = dialect.rowsAs(
    'wanted',
    [{ name: 'name', type: 'text' }],
    names.map((name) => [name]),
  )
  await tx.execute(
    dialect.insertSelect(
      store.table('lease'),
      ['scope', 'name', 'owner', 'epoch', 'until_ms', 'ttl_ms'],
      sql`
        select ${scope}, wanted.name, ${owner}, ${epoch}, ${dialect.nowMs} + ${ttlMs}, ${ttlMs}
        from ${wanted}
        where 1 = 1`,
      { skipExisting: '(scope, name)' },
    ),
  )
}

/** Returns the leases of `names` that this owner now holds, sorted by name. */
async function readOwn(
  tx: Transaction,
  { scope, names, owner, ttlMs }: LeaseGrant,
  sentAtMs: number,
): Promise<Lease[]> {
  const { store } = tx
  const { nowMs } = store.dialect
  const readAtMs = store.clock.monotonic()
  const rows = await tx.query<GrantedRow>(sql`
    select scope, name, owner, epoch, until_ms - ${nowMs} as left_ms
    from ${store.table('lease')}
    where scope = ${scope}
      and ${nameIn(store, names)}
      and owner = ${owner}
      and until_ms > ${nowMs}
    order by name`)
  return rows.map((row) => toLease(row, { ttlMs, sentAtMs, readAtMs }))
}

function nameIn(store: Store, names: readonly string[]): Sql {
  return store.dialect.isOneOf(sql.ident('name'), 'text', names)
}
