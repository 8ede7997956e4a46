/**
 * Each change of a lock is one statement that reads only the lock's row. Reading other rows would be unsafe:
 * after waiting for a row lock, PostgreSQL reloads only the locked row.
 *
 * **Time.** Entries store durations, which are measured from `changed_ms`. Each request and renewal subtracts
 * the elapsed time from them and sets `changed_ms` to the current time. If the clock was set back, the
 * elapsed time counts as zero. No entry then expires early, and the wrong `changed_ms` is overwritten. If a
 * statement waits for the row, it must read the clock after the wait. An earlier reading would look as if the
 * clock had been set back, and the waiting time would be subtracted twice.
 *
 * **Tokens** are never lower than the store's time in microseconds, so they keep growing after a failover or
 * a restore. A wrong clock can leave a token ahead of the real time. That token cannot be lowered, because
 * fences have accepted it. Instead, it advances at half the speed of the clock until the clock catches up.
 * Because it keeps advancing with time, it still exceeds any tokens that were lost in a failover. The
 * half-speed rule applies only to tokens that are ahead of the clock. Otherwise, correcting a clock that was
 * years behind could move a token years into the future.
 */
import { replanned } from '../../../store/sql/planner.ts'
import { type Sql, sql } from '../../../store/sql/sql.ts'
import type { Store } from '../../../store/store.ts'
import type { LockRequest } from '../engine.ts'
import { ENTRIES_MAX, LOCK_LIMIT_MAX } from '../queue.ts'
import type { StoredEntry } from './stored-entry.ts'

export interface LockRow {
  readonly token: string
  readonly entries: string
}

const ROW = sql.raw('cast(token as text) as token, cast(entries as text) as entries')

const HOUR_MS = sql.raw('3600000')

/**
 * Returns the `listed_hour` for an entry that expires `ttlMs` from now: the hour after the one in which it
 * expires.
 */
function hourAfter({ dialect }: Store, ttlMs: number | Sql): Sql {
  return sql`(${dialect.nowMs} + cast(${ttlMs} as bigint)) / ${HOUR_MS} + 1`
}

/**
 * The fast path of `enqueueStatement`. Returns a row only if the name is new or its queue was empty. The
 * statement checks for an empty queue twice. The first check avoids locking a busy row, which would cost a
 * commit, but only the second is safe against races.
 */
export function enqueueIfEmptyStatement(store: Store, request: LockRequest): Sql {
  const { nowMs } = store.dialect
  const hour = hourAfter(store, request.ttlMs)
  const isBusy = sql`exists (
    select 1
    from ${store.table('lock')}
    where name = ${request.name}
      and entries <> '[]'
  )`
  return sql`
    insert into ${store.table('lock')} as l (name, token, entries, changed_ms, listed_hour)
    select ${request.name}, ${nowMs} * 1000, ${`[${newEntry(request)}]`}, ${nowMs}, ${hour}
    where not ${isBusy}
    on conflict (name) do update
    set token = ${nextToken(store, nowMs)},
      entries = excluded.entries,
      changed_ms = ${nowMs},
      listed_hour = ${hour}
    where l.entries = '[]'
    returning cast(token as text) as token`
}

/** Returns the SQL expression for the next fencing token of the lock row with the alias `l`. */
function nextToken({ dialect }: Store, nowMs: Sql): Sql {
  return sql`
    ${dialect.greatest}(
      l.token + 1,
      case
        when l.token < ${nowMs} * 1000 then ${nowMs} * 1000
        else (l.token / 500 + ${nowMs} - l.changed_ms) * 500
      end
    )`
}

/** Returns the `LockRow` as it is stored. It locks nothing, so it never delays a release. */
export function peekStatement(store: Store, name: string): Sql {
  return sql`
    select ${ROW}
    from ${store.table('lock')}
    where name = ${name}`
}

/** The fast path of `removeStatement` if the holder has the only entry. Changes no row in other cases. */
export function removeOnlyStatement(store: Store, name: string, holder: string): Sql {
  return sql`
    update ${store.table('lock')}
    set entries = '[]'
    where name = ${name}
      and entries -> 0 ->> 'holder' = ${holder}
      and entries -> 1 is null`
}

/**
 * Joins the queue or renews the holder's entry, and returns a `LockRow`. If `wait` is false, the request
 * joins only if it gets the lock immediately.
 * @see PostgreSQL manual, INSERT, ON CONFLICT Clause: the row is locked before SET is computed
 */
export function enqueueStatement(store: Store, request: LockRequest, wait: boolean): Sql {
  const { name, holder, mode, limit } = request
  const { nowMs } = store.dialect
  const hasRoom = wait
    ? sql`count(value) < ${ENTRIES_MAX}`
    : sql`
        count(value) < ${Math.min(limit, LOCK_LIMIT_MAX)}
        and count(*) filter (where value ->> 'mode' <> ${mode}) = 0`
  const joins = sql`count(*) filter (where value ->> 'holder' = ${holder}) = 0 and ${hasRoom}`
  return sql`
    insert into ${store.table('lock')} as l (name, token, entries, changed_ms, listed_hour)
    values (
      ${name}, ${nowMs} * 1000, ${`[${newEntry(request)}]`}, ${nowMs}, ${hourAfter(store, request.ttlMs)}
    )
    on conflict (name) do update
    set ${advance(store, request, joins)}
    returning ${ROW}`
}

/**
 * Renews the holder's entry unless it has expired, and returns a `LockRow`. Concurrent updates are safe,
 * because PostgreSQL evaluates SET again after waiting for the row.
 */
export function renewStatement(store: Store, request: LockRequest): Sql {
  return sql`
    update ${store.table('lock')} as l
    set ${advance(store, request, sql`false`)}
    where name = ${request.name}
    returning ${ROW}`
}

const RENEWAL = [
  { name: 'due_name', type: 'text' },
  { name: 'due_holder', type: 'text' },
  { name: 'due_ttl_ms', type: 'bigint' },
] as const

/**
 * Renews several locks in one statement, on PostgreSQL only. Skips rows that another transaction has locked,
 * and renews at most one entry per lock. Returns `LockRow`s with the extra columns `name` and `holder`.
 */
export function renewAllStatement(store: Store, requests: readonly LockRequest[]): Sql {
  const due = store.dialect.rowsAs(
    'due',
    RENEWAL,
    requests.map(({ name, holder, ttlMs }) => [name, holder, ttlMs]),
  )
  const assignments = advance(store, { holder: sql`due_holder`, ttlMs: sql`due_ttl_ms` }, sql`false`)
  const unlocked = sql`
    select due.*
    from ${due},
      lateral (
        select
        from ${store.table('lock')}
        where name = due_name
        for no key update skip locked
      ) as free`
  return replanned(sql`
    update ${store.table('lock')} as l
    set ${assignments}
    from (${unlocked}) as locked
    where name = due_name
    returning name, due_holder as holder, ${ROW}`)
}

/** Removes the entries of these holders. Returns a `LockRow`, or no row if they have no entries. */
export function removeStatement(store: Store, name: string, holders: readonly string[]): Sql {
  const json = jsonSql(store)
  const isTheirs = store.dialect.isOneOf(sql`value ->> 'holder'`, 'text', holders)
  return sql`
    update ${store.table('lock')} as l
    set entries = (select ${json.collect(sql`value`)} from ${json.entries} where not (${isTheirs}))
    where name = ${name}
      and exists (select 1 from ${json.entries} where ${isTheirs})
    returning ${ROW}`
}

/**
 * The condition of `readStatement` for all locks. The subquery reads the clock only once, which allows the
 * index to be used.
 */
export function isListed({ dialect }: Store): Sql {
  return sql`listed_hour >= (select ${dialect.nowMs} / ${HOUR_MS})`
}

/**
 * Selects the locks that have an unexpired entry, sorted by name. Each row is a `LockRow` with the additional
 * columns `name` and `elapsed_ms`.
 */
export function readStatement(store: Store, where: Sql, limit: number): Sql {
  const { greatest, nowMs } = store.dialect
  const elapsed = sql`${greatest}(0, ${nowMs} - changed_ms)`
  // Filter first and sort afterwards. Otherwise the planner would scan the primary key, which contains every
  // lock name that was ever used.
  return sql`
    with l as materialized (
      select *
      from ${store.table('lock')}
      where ${where}
        and entries <> '[]'
    )
    select name, ${ROW}, ${elapsed} as elapsed_ms
    from l
    where exists (select 1 from ${jsonSql(store).entries} where ${LEFT_MS} > ${elapsed})
    order by name
    limit ${limit}`
}

/**
 * Builds the SET clause for row `l`. It subtracts the elapsed time, drops expired entries and renews the
 * holder's entry. It appends a new entry if the condition `joins` is true.
 */
function advance(store: Store, request: LockRequest | Record<'holder' | 'ttlMs', Sql>, joins: Sql): Sql {
  const { greatest, nowMs } = store.dialect
  const json = jsonSql(store)
  const entry = json.change(sql`
    'leftMs', case
      when value ->> 'holder' = ${request.holder} then cast(${request.ttlMs} as bigint)
      else ${LEFT_MS} - elapsed
    end,
    'ageMs', cast(value ->> 'ageMs' as bigint) + elapsed,
    'behind', cast(value ->> 'behind' as bigint) + (next_token - l.token)`)
  const joined = 'name' in request ? json.append(sql`kept`, newEntry(request)) : sql`kept`
  // `present` reads the clock once, and computes the next token. `queue` collects the entries that remain.
  return sql`
    listed_hour = ${greatest}(l.listed_hour, ${hourAfter(store, request.ttlMs)}),
    (token, entries, changed_ms) = (
      select next_token, case when joins then ${joined} else kept end, now
      from (
        select now, next_token, ${json.collect(entry)} as kept, ${joins} as joins
        from (
          select now, ${greatest}(0, now - l.changed_ms) as elapsed,
            ${nextToken(store, sql`now`)} as next_token
          from (select ${nowMs} as now) as clock
        ) as present
        left join ${json.entries} on ${LEFT_MS} > elapsed
        ${json.groupBy(sql`now, next_token`)}
      ) as queue
    )`
}

function newEntry({ holder, mode, limit, ttlMs }: LockRequest): string {
  const entry: StoredEntry = {
    holder,
    mode,
    limit: Math.min(limit, LOCK_LIMIT_MAX),
    leftMs: ttlMs,
    ageMs: 0,
    behind: 0,
  }
  return JSON.stringify(entry)
}

function jsonSql({ dialect }: Store) {
  return dialect.name === 'sqlite' ? JSON_SQL.sqlite : JSON_SQL.postgres
}

const LEFT_MS = sql.raw("cast(value ->> 'leftMs' as bigint)")

/**
 * The JSON operations of each dialect. `entries` produces one row per entry of the lock `l`, with the entry
 * in the column `value`. `collect` turns these rows back into an array, in the same order.
 */
const JSON_SQL = {
  postgres: {
    entries: sql.raw('jsonb_array_elements(l.entries) with ordinality as e (value, place)'),
    change: (fields: Sql) => sql`value || jsonb_build_object(${fields})`,
    collect: (entry: Sql) =>
      sql`coalesce(jsonb_agg(${entry} order by place) filter (where value is not null), '[]')`,
    append: (array: Sql, entry: string) => sql`${array} || ${entry}::jsonb`,
    groupBy: (columns: Sql) => sql`group by ${columns}`,
  },
  sqlite: {
    entries: sql.raw('json_each(l.entries)'),
    change: (fields: Sql) => sql`json_patch(value, json_object(${fields}))`,
    collect: (entry: Sql) => sql`json_group_array(json(${entry})) filter (where value is not null)`,
    append: (array: Sql, entry: string) => sql`json_insert(${array}, '$[#]', json(${entry}))`,
    // SQLite does not need GROUP BY here, and grouping could change the order of the entries.
    groupBy: () => sql``,
  },
}
