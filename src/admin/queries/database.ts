/** Queries the database's own state: its name, blocking sessions and old snapshots. */

import { printAge } from '../../core/text/print-age.ts'
import { withoutSecrets } from '../../core/text/secrets.ts'
import { selectNames } from '../../store/select-names.ts'
import { sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import type { BlockingSession, DatabaseView } from '../model.ts'
import { redactText } from '../paging/content.ts'
import { type BoundedReader, numberOrNull } from '../paging/reader.ts'

export async function readDatabase(store: Store): Promise<DatabaseView> {
  const isFile = store.dialect.name === 'sqlite'
  const address = isFile ? sql`null` : sql`host(inet_server_addr()) || ':' || inet_server_port()`
  const [row] = await store.read<{ database: string; schema: string; host: string | null }>(
    sql`select *, ${address} as host from (${selectNames(store)}) as names`,
  )
  const { database: name, schema, host } = row as NonNullable<typeof row>
  if (isFile) return { name, host, schema: null, label: `sqlite:${name}` }
  return {
    name,
    host,
    schema,
    label: `database "${name}" on ${host ?? 'a local socket'}, schema "${schema}"`,
  }
}

const STATEMENT_MAX = 500

/** Identifies a session's transaction, because PostgreSQL reuses process ids. */
export const TRANSACTION_OF_SESSION = sql`coalesce(cast(coalesce(b.xact_start, b.backend_start) as text), '')`

/** Terminating such a session would expose its commit, which a failover can still lose. */
export const WAITS_FOR_STANDBY = sql`(wait_event is not distinct from 'SyncRep')`

/**
 * Lists the sessions at the head of each chain of lock waits in this database, longest transaction first.
 * Omits those that wait for a standby, because they must not be ended. `findStandbyWaits` reports them.
 * @see PostgreSQL manual, System Information Functions: pg_blocking_pids
 */
export async function readBlockers(reader: BoundedReader): Promise<(BlockingSession & { seen: string })[]> {
  if (reader.store.dialect.name !== 'postgres') return []
  type Row = Record<'id' | 'seen', string> &
    Record<'application' | 'role' | 'state' | 'statement', string | null> &
    Record<'age_ms' | 'waiters', unknown>
  // `waits` pairs each waiting session with the sessions that block it, and `chains` follows these pairs.
  // `heads` are the blockers that wait for nobody, with the number of sessions behind each.
  const rows = await reader.store.read<Row>(sql`
    with recursive waits as materialized (
      select pid, unnest(pg_blocking_pids(pid)) as blocker
      from (
        select distinct pid
        from pg_locks
        join pg_stat_activity using (pid)
        where not granted
          and datname = current_database()
          and coalesce(query_start < clock_timestamp() - interval '1 s', true)
        limit 200
      ) as waiting
    ),
    chains as (
      select pid, blocker
      from waits
      union
      select c.pid, w.blocker
      from chains as c
      join waits as w on w.pid = c.blocker
    )
    select
      cast(blocker as text) as id,
      waiters,
      application_name as application,
      cast(usename as text) as role,
      state,
      cast(extract(epoch from clock_timestamp() - xact_start) * 1000 as float8) as age_ms,
      case when state is not null then query end as statement,
      ${TRANSACTION_OF_SESSION} as seen
    from (
      select blocker, cast(count(distinct pid) as integer) as waiters
      from chains
      where blocker not in (select pid from waits)
      group by blocker
    ) as heads
    left join pg_stat_activity as b on b.pid = blocker
    where not ${WAITS_FOR_STANDBY}
    order by xact_start
    limit 20`)
  return rows.map(({ id, seen, role, state, statement, age_ms, waiters, ...row }) => {
    const application = id === '0' ? 'a prepared transaction' : row.application || 'an unnamed application'
    const shown =
      statement && redactText(reader, withoutSecrets(statement), { kind: 'statement', name: application })
    return {
      id,
      seen,
      application,
      user: role,
      state,
      transactionAgeMs: numberOrNull(age_ms),
      statement: shown?.slice(0, STATEMENT_MAX) ?? null,
      waiters: Number(waiters),
    }
  })
}

export async function listBlockers(reader: BoundedReader): Promise<BlockingSession[]> {
  return (await readBlockers(reader)).map(({ seen: _, ...session }) => session)
}

/** Reports commits whose wait for a synchronous standby has lasted over a second, if the role can see their sessions. */
export async function findStandbyWaits({ store }: BoundedReader) {
  if (store.dialect.name !== 'postgres') return []
  const rows = await store.read<{ age_ms: number }>(sql`
    select cast(extract(epoch from clock_timestamp() - query_start) * 1000 as float8) as age_ms
    from pg_stat_activity
    where ${WAITS_FOR_STANDBY}
      and query_start < clock_timestamp() - interval '1 s'
    order by query_start
    limit 1`)
  return rows.map(({ age_ms }) => ({
    kind: 'standby' as const,
    level: 'warning' as const,
    subject: 'the synchronous standby',
    found: `commits have been waiting for a synchronous standby for ${printAge(age_ms)}`,
    advice:
      'workers resume once you restore or replace the standby; ' +
      'do not end the waiting sessions, because that exposes commits that a failover can lose',
  }))
}

/**
 * An old snapshot is reported if one of Holdfast's tables has this many dead rows, and this many transactions
 * have passed.
 */
const HARMFUL = { deadRows: 50_000, transactions: 10_000 }

/**
 * Names the session whose snapshot keeps PostgreSQL from removing the dead rows of Holdfast's tables.
 * An open transaction that has written makes every later snapshot look equally old. So if several sessions
 * have the same age, this reports the one that has written, or else the one that began first.
 */
export async function findOldSnapshot({ store }: BoundedReader) {
  if (store.dialect.name !== 'postgres') return []
  const rows = await store.read<{ pid: number; name: string; age_ms: number | null; dead: string }>(sql`
    select
      pid,
      application_name as name,
      cast(extract(epoch from clock_timestamp() - xact_start) * 1000 as float8) as age_ms,
      cast(dead as text) as dead
    from pg_stat_activity,
      greatest(age(backend_xmin), age(backend_xid)) as passed,
      (
        select max(n_dead_tup) as dead
        from pg_stat_user_tables
        where schemaname = coalesce(${store.schema ?? null}::text, current_schema())
          and starts_with(relname, ${store.tableName('')})
      ) as tables
    where coalesce(datname = current_database(), true)
      and pid <> pg_backend_pid()
      and not ${WAITS_FOR_STANDBY}
      and pid not in (select pid from pg_stat_progress_vacuum)
      and passed >= ${HARMFUL.transactions}
      and dead >= ${HARMFUL.deadRows}
    order by passed desc, age(backend_xid) is not distinct from passed desc, xact_start nulls first
    limit 1`)
  return rows.map(({ pid, name, age_ms, dead }) => ({
    kind: 'snapshot' as const,
    level: 'warning' as const,
    subject: `session ${pid}`,
    found:
      `session ${pid} (${name || 'an unnamed application'}) ` +
      `has kept a snapshot open${age_ms === null ? '' : ` for ${printAge(age_ms)}`}, ` +
      `and one of Holdfast's tables has ${dead} dead rows`,
    advice: `let a backup finish; end a forgotten session with "select pg_terminate_backend(${pid})"`,
  }))
}
