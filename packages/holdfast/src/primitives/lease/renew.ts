import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store, Transaction } from '../../store/store.ts'
import type { GrantedRow } from './lease.ts'

export interface LeaseRow extends GrantedRow {
  readonly ttl_ms: string | number | bigint
  /** 1 if the poll that read the row has also renewed it. */
  readonly is_renewed?: number
}

interface LeasePoll {
  readonly scopes: readonly string[]
  /** Each entry renews the unexpired leases of one owner in one scope. */
  readonly renewals: readonly { readonly scope: string; readonly owner: string; readonly ttlMs: number }[]
  readonly timeoutMs: number
  readonly signal?: AbortSignal
}

const RENEWAL = [
  { name: 'due_scope', type: 'text' },
  { name: 'due_owner', type: 'text' },
  { name: 'due_ttl_ms', type: 'bigint' },
] as const

/**
 * Renews leases, and returns all unexpired leases of the scopes. An expired lease is never renewed, even if
 * it is still free.
 *
 * On PostgreSQL this is one statement, so a paused process holds no locks. The statement skips a row that
 * another transaction is changing, so that one lease cannot delay all others. FOR NO KEY UPDATE does not
 * conflict with the KEY SHARE locks of the owner's open transactions.
 */
export function pollLeases(store: Store, { scopes, renewals, ...limits }: LeasePoll): Promise<LeaseRow[]> {
  const { nowMs, isOneOf, rowsAs, writableCte } = store.dialect
  const table = store.table('lease')
  const options = { ...limits, urgent: true }
  const columns = sql`scope, name, owner, epoch, ttl_ms, until_ms - ${nowMs} as left_ms`
  const running = sql`from ${table} where ${isOneOf(sql`scope`, 'text', scopes)} and until_ms > ${nowMs}`
  const read = sql`select ${columns}, 0 as is_renewed ${running}`
  if (renewals.length === 0)
    return writableCte
      ? store.autocommit(read, options)
      : store.transaction((tx) => tx.query(read), { ...options, readOnly: true })

  const due = rowsAs(
    'due',
    RENEWAL,
    renewals.map(({ scope, owner, ttlMs }) => [scope, owner, ttlMs]),
  )
  const isDue = sql`scope = due_scope and owner = due_owner and until_ms > ${nowMs}`
  const renew = sql`update ${table} set until_ms = ${nowMs} + due_ttl_ms, ttl_ms = due_ttl_ms`
  if (writableCte)
    return store.autocommit(
      sql`with renewed as (${renew} from (
          select scope as due_scope, name as due_name, due_ttl_ms from ${table} as l, ${due} where ${isDue} for no key update of l skip locked
        ) as locked where scope = due_scope and name = due_name returning ${columns}, 1 as is_renewed)
        select scope, name, owner, epoch, ttl_ms, left_ms, is_renewed from renewed
        union all ${read} and (scope, name) not in (select scope, name from renewed)`,
      options,
    )
  return store.transaction(async (tx) => {
    await tx.execute(sql`${renew} from ${due} where ${isDue}`)
    return tx.query(
      sql`select ${columns}, exists (select 1 from ${due} where ${isDue}) as is_renewed ${running}`,
    )
  }, options)
}

/** Returns the matching leases, sorted by scope and name. `left_ms` of an expired lease is 0 or less. */
export function readLeases(tx: Transaction, where: Sql, limit: number): Promise<LeaseRow[]> {
  const { store } = tx
  return tx.query<LeaseRow>(
    sql`select scope, name, owner, epoch, ttl_ms, until_ms - ${store.dialect.nowMs} as left_ms from ${store.table('lease')}
      where ${where} order by scope, name limit ${limit}`,
  )
}
