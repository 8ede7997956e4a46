import { replanned } from '../../store/sql/planner.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store, Transaction } from '../../store/store.ts'
import { fromHeartbeat, isLeased, leaseEnd } from './heartbeat.ts'
import type { GrantedRow } from './lease.ts'

export interface LeaseRow extends GrantedRow {
  readonly ttl_ms: string | number | bigint
  /** 1 if the poll that read the row has also renewed it. */
  readonly is_renewed?: number
}

interface Heartbeat {
  readonly id: string
  readonly ttlMs: number
  readonly isNew: boolean
}

/** A poll returns a row with this scope for each heartbeat that it has renewed. The name is the id. */
export const BEATEN = ''

interface LeasePoll {
  /** At most one for each `ttlMs` of the renewals. */
  readonly heartbeats?: readonly Heartbeat[]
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
  { name: 'due_heartbeat', type: 'text' },
] as const

const HEARTBEAT = [
  { name: 'given_id', type: 'text' },
  { name: 'given_ttl_ms', type: 'bigint' },
  { name: 'is_new', type: 'integer' },
] as const

/**
 * Renews leases, and returns all unexpired leases of the scopes. An expired lease is never renewed, even if
 * it is still free.
 *
 * On PostgreSQL this is one statement, so a paused process holds no locks. The statement skips a row that
 * another transaction is changing, so that one lease cannot delay all others. FOR NO KEY UPDATE does not
 * conflict with the KEY SHARE locks of the owner's open transactions. The statement is replanned each time:
 * the tables are normally tiny, but fill up with dead rows while an old snapshot is open, and a cached plan
 * would then scan them all.
 */
export function pollLeases(
  store: Store,
  { scopes, renewals, heartbeats = [], ...limits }: LeasePoll,
): Promise<LeaseRow[]> {
  const { nowMs, isOneOf, rowsAs, writableCte } = store.dialect
  const table = store.table('lease')
  const heartbeat = store.table('heartbeat')
  const options = { ...limits, urgent: true }
  // `seen` has the leases of the scopes, and `ends` the expiry times of their heartbeats. Each heartbeat is
  // looked up once, however many leases it has.
  const seen = sql`
    seen as materialized (
      select *
      from ${table}
      where ${isOneOf(sql`scope`, 'text', scopes)}
        and until_ms > 0
    ),
    ends as materialized (
      select heartbeat as id, (select h.until_ms ${fromHeartbeat(store, sql`heartbeat`)}) as end_ms
      from seen
      group by heartbeat
    )`
  const storedEnd = sql`(select end_ms from ends where id = heartbeat)`
  const read = (isRenewed: Sql, end = leaseEnd(store, storedEnd)) =>
    sql`
      select scope, name, owner, epoch, ttl_ms, ${end} - ${nowMs} as left_ms, ${isRenewed} as is_renewed
      from seen
      where ${end} > ${nowMs}`
  if (renewals.length === 0) {
    const all = sql`with ${seen} ${read(sql`0`)}`
    return writableCte
      ? store.autocommit(replanned(all), options)
      : store.transaction((tx) => tx.query(all), { ...options, readOnly: true })
  }

  const idOf = (ttlMs: number) => heartbeats.find((one) => one.ttlMs === ttlMs)?.id ?? null
  const due = rowsAs(
    'due',
    RENEWAL,
    renewals.map(({ scope, owner, ttlMs }) => [scope, owner, ttlMs, idOf(ttlMs)]),
  )
  const given = rowsAs(
    'given',
    HEARTBEAT,
    heartbeats.map(({ id, ttlMs, isNew }) => [id, ttlMs, Number(isNew)]),
  )
  const insert = sql`
    insert into ${heartbeat} (id, beat, until_ms, ttl_ms)
    select given_id, 0, ${nowMs} + given_ttl_ms, given_ttl_ms
    from ${given}
    where is_new = 1
    returning id, until_ms`
  const beat = (which: Sql) =>
    sql`
      update ${heartbeat}
      set beat = beat + 1, until_ms = ${nowMs} + ttl_ms
      where ${which}
        and until_ms > ${nowMs}
      returning id, until_ms`
  const isOwn = sql`scope = due_scope and owner = due_owner`
  const isDue = (isBeaten: Sql) =>
    sql`${isOwn} and case when ${isBeaten} then false else ${isLeased(store)} end`
  const renew = sql`
    update ${table}
    set until_ms = ${nowMs} + due_ttl_ms, ttl_ms = due_ttl_ms, heartbeat = due_heartbeat`
  if (writableCte) {
    const isBeaten = sql`heartbeat in (select id from beaten)`
    const end = leaseEnd(
      store,
      sql`coalesce((select b.until_ms from beaten as b where id = heartbeat), ${storedEnd})`,
    )
    const places = sql`
      select place
      from ${given},
        lateral (select ctid as place ${fromHeartbeat(store, sql`given_id`)} for update skip locked) as found`
    const dueLeases = sql`
      select scope as due_scope, name as due_name, due_ttl_ms, due_heartbeat
      from ${table} as l, ${due}
      where ${isDue(isBeaten)}
      for no key update of l skip locked`
    // `beaten` has the heartbeats that were inserted or extended, which renews all their leases. `renewed`
    // updates the owners' other leases. The result lists the renewed leases, all other unexpired leases, and
    // the heartbeats in `beaten`.
    return store.autocommit(
      replanned(sql`
        with ${seen},
        inserted as (${insert}),
        extended as (${beat(sql`ctid = any(array(${places}))`)}),
        beaten as (
          select *
          from inserted
          union all
          select *
          from extended
        ),
        renewed as (
          ${renew}
          from (${dueLeases}) as locked
          where scope = due_scope
            and name = due_name
          returning scope, name, owner, epoch, ttl_ms, until_ms - ${nowMs} as left_ms, 1 as is_renewed
        )
        select scope, name, owner, epoch, ttl_ms, left_ms, is_renewed
        from renewed
        union all
        ${read(sql`case when ${isBeaten} then 1 else 0 end`, end)}
          and (scope, name) not in (select scope, name from renewed)
        union all
        select ${BEATEN}::text, id, '', 0, 0, 0, 0
        from beaten`),
      options,
    )
  }
  return store.transaction(async (tx) => {
    const extended = await tx.query<{ id: string }>(beat(sql`id in (select given_id from ${given})`))
    const ids = [...extended, ...(await tx.query<{ id: string }>(insert))].map(({ id }) => id)
    await tx.execute(sql`${renew} from ${due} where ${isDue(isOneOf(sql`heartbeat`, 'text', ids))}`)
    const rows = await tx.query<LeaseRow>(
      sql`with ${seen} ${read(sql`exists (select 1 from ${due} where ${isOwn})`)}`,
    )
    return [
      ...rows,
      ...ids.map((name) => ({ scope: BEATEN, name, owner: '', epoch: 0, ttl_ms: 0, left_ms: 0 })),
    ]
  }, options)
}

/**
 * Returns a condition that is true if the unexpired leases differ from `known`. The leases of `owners` are
 * assumed to be unexpired.
 */
export function haveLeasesChanged(
  store: Store,
  scopes: readonly string[],
  owners: readonly string[],
  known: readonly LeaseRow[],
): Sql {
  const { isOneOf } = store.dialect
  const epochs = new Map(known.map(({ scope, name, epoch }) => [`${scope}\n${name}`, BigInt(epoch)]))
  const sum = [...epochs.values()].reduce((a, b) => a + b, 0n)
  return sql`(
    select count(*) <> ${epochs.size} or sum(epoch) <> ${sum}
    from ${store.table('lease')}
    where ${isOneOf(sql`scope`, 'text', scopes)}
      and until_ms > 0
      and (${isOneOf(sql`owner`, 'text', owners)} or ${isLeased(store)})
  )`
}

/** Returns the matching leases, sorted by scope and name. `left_ms` of an expired lease is 0 or less. */
export function readLeases(tx: Transaction, where: Sql, limit: number): Promise<LeaseRow[]> {
  const { store } = tx
  return tx.query<LeaseRow>(sql`
    select scope, name, owner, epoch, ttl_ms, ${leaseEnd(store)} - ${store.dialect.nowMs} as left_ms
    from ${store.table('lease')}
    where ${where}
    order by scope, name
    limit ${limit}`)
}
