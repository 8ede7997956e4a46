/** Reads which sessions of a PostgreSQL database wait for each other, and to which attempts they belong. */
import { sql } from '../store/sql/sql.ts'
import type { Store } from '../store/store.ts'
import { parseGid } from './gid.ts'

/** A database session, or a prepared transaction, which holds its locks without a session. */
export interface Locker {
  /** Unique across databases. */
  readonly id: string
  /** The label of its two-phase attempt. Undefined for any other transaction. */
  readonly label: string | undefined
  readonly isPrepared: boolean
}

export interface LockWait {
  readonly waiter: Locker
  readonly holder: Locker
}

interface WaitRow {
  readonly place: string
  readonly waiter_pid: number
  readonly waiter_name: string | null
  /** 0 for a prepared transaction. */
  readonly holder_pid: number
  readonly holder_name: string | null
  readonly gid: string | null
}

/** The waiting transactions may occupy the whole pool, so these statements can use the extra connection. */
const LIMITS = { urgent: true, timeoutMs: 2_000 } as const

const TIME_LENGTH = 9
const ID_LENGTH = 8
const LABEL = new RegExp(`2pc:\\w{${TIME_LENGTH + ID_LENGTH}}$`)

/** Returns the label that all branches of an attempt share. The label of an earlier call sorts first. */
export function formatLabel(calledAtMs: number, id: string): string {
  return `2pc:${Math.floor(calledAtMs).toString(36).padStart(TIME_LENGTH, '0')}${id.slice(-ID_LENGTH)}`
}

/** Returns the waits in all `stores`. A store that fails is passed to `onError`, and contributes no waits. */
export async function readLockWaits(
  stores: readonly Store[],
  onError: (error: unknown) => void,
): Promise<LockWait[]> {
  const replies = await Promise.all(stores.map((store) => selectWaits(store).catch(onError)))
  const rows = replies.flatMap((reply) => reply ?? [])
  // A prepared branch has no session, and so no label in `application_name`. It is part of a cycle only if
  // another of its attempt's branches waits.
  const waiting = rows.flatMap((row) => labelIn(row.waiter_name) ?? [])
  const labelsById = new Map(waiting.map((label) => [label.slice(-ID_LENGTH), label]))
  const labelOfBranch = (gid: string) => labelsById.get(parseGid(gid)?.id.slice(-ID_LENGTH) ?? '')
  return rows.map((row) => ({
    waiter: { id: `${row.place} ${row.waiter_pid}`, label: labelIn(row.waiter_name), isPrepared: false },
    holder: {
      id: `${row.place} ${row.gid ?? row.holder_pid}`,
      label: row.gid === null ? labelIn(row.holder_name) : labelOfBranch(row.gid),
      isPrepared: Number(row.holder_pid) === 0,
    },
  }))
}

/** Cancels the statement of the attempt's branch in `store`, if that statement waits for a lock. */
export async function cancelLockWait(store: Store, label: string): Promise<void> {
  await store.autocommit(
    sql`
      select pg_cancel_backend(pid)
      from pg_stat_activity
      where datname = current_database()
        and application_name like ${`%${label}`}
        and cardinality(pg_blocking_pids(pid)) > 0`,
    LIMITS,
  )
}

function labelIn(applicationName: string | null): string | undefined {
  return applicationName?.match(LABEL)?.[0]
}

/**
 * Uses only columns that every role can read for the sessions of other roles.
 *
 * `pg_blocking_pids` reports every prepared transaction as 0, so `prepared` finds the owners of their row locks and
 * advisory locks. The locks of one prepared transaction share the `virtualtransaction` of the lock on its own id.
 */
function selectWaits(store: Store): Promise<WaitRow[]> {
  const { databaseId, serverRun } = store.dialect
  return store.autocommit<WaitRow>(
    sql`
      with locks as materialized (
        select
          pid, granted, mode, virtualtransaction, transactionid,
          concat_ws(' ', locktype, database, relation, transactionid, classid, objid, objsubid) as target
        from pg_locks
        where pid is null or not granted
      ),
      sessions as materialized (
        select pid, application_name from pg_stat_activity where datname = current_database()
      ),
      prepared as materialized (
        select held.target, branch.gid
        from pg_prepared_xacts as branch
        join locks as own on own.granted and own.transactionid = branch.transaction
        join locks as held on held.granted and held.virtualtransaction = own.virtualtransaction
        where held.mode = 'ExclusiveLock'
      )
      select
        concat_ws(' ', ${databaseId}, ${serverRun}) as place,
        waiter.pid as waiter_pid, waiter.application_name as waiter_name,
        blocker.pid as holder_pid, holder.application_name as holder_name,
        prepared.gid
      from locks as wanted
      join sessions as waiter on waiter.pid = wanted.pid
      cross join unnest(pg_blocking_pids(waiter.pid)) as blocker (pid)
      left join sessions as holder on holder.pid = blocker.pid
      left join prepared on blocker.pid = 0 and prepared.target = wanted.target`,
    LIMITS,
  )
}
