/** Finds and releases items that are marked as held, although no runner has them in memory. */
import { deleteExpiredHeartbeats, fromHeartbeat, isLeased } from '../../primitives/lease/heartbeat.ts'
import { hasOldSnapshot } from '../../primitives/worker/due-floor.ts'
import { byIndex, replanned, setLocally, unindexed } from '../../store/sql/planner.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import { markUnknown } from '../rows/call-statements.ts'
import { columns } from '../rows/columns.ts'
import { recordInterruptions } from '../rows/failed-attempts.ts'
import { type Holder, leaseOf, RUNNERS, selectHeldWork } from '../rows/holders.ts'
import { setWoken, wakeRunner } from '../rows/wake-runners.ts'

interface Sweep {
  readonly hasExpiredRunner: boolean
  /**
   * True shortly after an outage of the store. The items of other runners then stay held, because those
   * runners may be alive and about to acquire their leases again.
   */
  readonly isAfterOutage: boolean
  /**
   * True if this runner has lost its former lease in an outage of the store. False if the cause was in its
   * own process, such as a blocked event loop.
   */
  readonly wasLostInOutage: boolean
  isInMemory(id: string): boolean
  /** Resolves when the items that the runner's statements in flight may have claimed are in memory. */
  claimsAnswered?(): Promise<void>
}

/**
 * Releases the items of dead runners, and those that this runner has dropped from memory. Returns the number
 * of released items. Also returns, as `own`, the items that this runner has dropped because of an outage. The
 * caller must claim those again, because their attempts may still be running in this process.
 *
 * Reads the store before it checks the memory. In the opposite order, a newly started item could be released
 * by mistake.
 */
export async function sweep(
  store: Store,
  holder: Holder,
  seen: Sweep,
): Promise<{ released: number; own: string[] }> {
  const held = await readHeld(store, holder)
  await seen.claimsAnswered?.()
  const dropped = held.filter((row) => row.holder === holder.owner && !seen.isInMemory(row.id))
  const own = dropped.filter((row) => seen.wasLostInOutage && Number(row.is_former) === 1).map(({ id }) => id)
  const ids = dropped.map(({ id }) => id).filter((id) => !own.includes(id))
  let released = await release(store, holder, ids, seen.isAfterOutage ? 'outage' : 'crash', seen.isInMemory)
  if (seen.isAfterOutage) return { released, own }
  const orphans = held.filter((row) => row.holder !== holder.owner)
  if (seen.hasExpiredRunner || orphans.length > 0)
    await revoke(
      store,
      orphans.map((row) => row.holder),
    )
  released += await release(
    store,
    undefined,
    orphans.map(({ id }) => id),
    'crash',
  )
  return { released, own }
}

interface HeldItem {
  readonly id: string
  readonly holder: string
  readonly is_former: unknown
}

const PLAN_BY_BITMAP = sql.raw(`select ${setLocally({ enable_seqscan: 'off', enable_indexscan: 'off' })}`)

/** Returns the items that are marked as held by this runner, or by a runner without a live lease. */
function readHeld(store: Store, { owner, leaseEpoch }: Holder): Promise<HeldItem[]> {
  const live = sql`select name from ${store.table('lease')} where scope = ${RUNNERS} and ${isLeased(store)}`
  const held = selectHeldWork(
    store,
    sql`
      id, holder,
      case when held_epoch <> ${leaseEpoch} and ended_at_ms is null then 1 else 0 end as is_former`,
    sql`(holder = ${owner} or holder not in (${live}))`,
  )
  // Without statistics, as after a restore or an upgrade, PostgreSQL expects that nearly all items are held.
  if (!hasOldSnapshot(store)) return store.read<HeldItem>(byIndex(held))
  // Under an old snapshot, the index keeps an entry for each item that has run. An index scan would touch a page
  // for each of them, whereas a bitmap scan touches each page once.
  return store.transaction((tx) => tx.query(PLAN_BY_BITMAP).then(() => tx.query<HeldItem>(replanned(held))), {
    isolation: 'read-committed',
    readOnly: true,
  })
}

/**
 * Raises the epochs of the runners' expired leases, so that no write under them can commit. Does the same for
 * the leases that `owners` have released. It follows the same protocol as the takeover of an expired lease
 * (see `lockExpired`): it deletes the heartbeat first, and skips any lease under which a write is in flight.
 */
async function revoke(store: Store, owners: readonly string[]): Promise<void> {
  const { dialect, table } = store
  // A released lease has `until_ms = 0`. Any other lease has ended once its heartbeat is deleted.
  const hasEnded = sql`case
    when until_ms = 0 then ${dialect.isOneOf(sql`name`, 'text', owners)}
    else (select 1 ${fromHeartbeat(store, sql`heartbeat`)}) is null
  end`
  const endedLeases = sql`
    select name
    from ${table('lease')}
    where scope = ${RUNNERS}
      and until_ms <= ${dialect.nowMs}
      and ${hasEnded}
    ${dialect.forUpdate({ skipLocked: dialect.skipLocked })}`
  const hasLease = sql`exists (select 1 from ${leaseOf(store, sql`r.owner`)} and until_ms > 0)`
  const raiseEpochs = sql`
    update ${table('lease')}
    set epoch = epoch + 1, until_ms = 0, heartbeat = null
    where scope = ${RUNNERS}
      and name in (${endedLeases})`
  const forgetEndedRunners = sql`
    delete from ${table('work_runner')} as r
    where r.owner > ''
      and not ${hasLease}`
  await deleteExpiredHeartbeats(store, { urgent: true })
  for (const statement of [raiseEpochs, forgetEndedRunners])
    await store.autocommitExecute(statement, { urgent: true })
}

/**
 * An orderly stop of the runner. `steps` maps the id of each interrupted item to the step that the stop has
 * aborted.
 */
interface Stop {
  readonly steps: ReadonlyMap<string, string | null>
  readonly signal: AbortSignal
}

/** Without statistics, PostgreSQL would find the calls of a few items by scanning those of all items. */
const AVOID_SCANS = sql.raw(`, ${setLocally({ enable_seqscan: 'off' })} as settings`)

/**
 * Makes items available for a new claim after their runner has crashed or dropped them. Marks the outcome of
 * their unfinished calls as unknown. With `own`, releases the items of that runner. Without it, releases only
 * items whose holder's lease was revoked.
 *
 * A finished item stays marked as held while one of its attempts is still running. Releasing such an item
 * only stops it from counting towards its concurrency limits.
 */
export async function release(
  store: Store,
  own: Holder | undefined,
  ids: readonly string[],
  after: 'crash' | 'outage' | Stop,
  isInMemory: Sweep['isInMemory'] = () => false,
): Promise<number> {
  if (ids.length === 0) return 0
  const { dialect, table } = store
  const among = (rows: readonly { id: string }[]) =>
    dialect.isOneOf(
      sql`id`,
      'text',
      rows.map(({ id }) => id),
    )
  // After an outage, a runner acquires its lease again and recovers its own items. Other runners release an
  // item only if its holder has no live lease.
  const isLost = own
    ? sql`holder = ${own.owner} and held_epoch <= ${own.leaseEpoch}`
    : sql`(
        select l.epoch > s.held_epoch and not ${isLeased(store)}
        from ${leaseOf(store, sql`s.holder`)}
      ) is not false`
  return store.transaction(
    async (tx) => {
      // Lock the rows first, and check their holders in a second statement. A single statement could wait for
      // another runner's claim, and then miss that runner's lease in its old snapshot.
      const locked = await tx.query<{ id: string }>(sql`
        select id${dialect.name === 'postgres' ? AVOID_SCANS : sql``}
        from ${table('work')}
        where ${dialect.isOneOf(sql`id`, 'text', ids)}
        ${dialect.forUpdate({ skipLocked: dialect.skipLocked })}`)
      // Check the memory again. An item that was started in this process can reach the runner after the sweep
      // has read its row.
      const absent = locked.filter(({ id }) => !isInMemory(id))
      const rows = await tx.query<{
        id: string
        name: string
        incarnation: unknown
        ended_at_ms: unknown
      }>(sql`
        select id, name, incarnation, ended_at_ms
        from ${table('work')} as s
        where ${among(absent)}
          and ${unindexed(sql`held_epoch is not null`)}
          and ${isLost}`)
      for (const name of new Set(rows.map((row) => row.name))) tx.afterCommit(() => wakeRunner(store, name))
      const ended = rows.filter((row) => row.ended_at_ms !== null)
      const open = rows.filter((row) => row.ended_at_ms === null)
      if (ended.length > 0)
        await tx.execute(sql`update ${table('work')} set held_epoch = null where ${among(ended)}`)
      if (open.length === 0) return ended.length
      await markUnknown(tx, open)
      await recordInterruptions(
        tx,
        open.map(({ id }) => id),
      )
      // The new epoch rejects late writes of the former holder. The item becomes due at once.
      await tx.execute(sql`
        update ${table('work')} as s
        set held_epoch = null,
          epoch = epoch + 1,
          ${setWoken(store)},
          mismatched_at_ms = null${countOf(store, after)}
        where ${among(open)}`)
      return rows.length
    },
    { isolation: 'read-committed', urgent: true, ...(typeof after === 'object' && { signal: after.signal }) },
  )
}

/**
 * Returns the SET clauses that increment the item's count of crashes, or of interruptions by a worker
 * shutdown. An outage of the store increments neither, because the item did not cause it.
 */
function countOf({ dialect }: Store, after: 'crash' | 'outage' | Stop): Sql {
  if (typeof after === 'string') return after === 'crash' ? sql`, crashes = crashes + 1` : sql``
  const steps = dialect.rowsAs('g', columns('work_id step'), [...after.steps])
  return sql`,
    interruptions = interruptions + 1,
    interrupted_step = (select g.step from ${steps} where g.work_id = s.id)`
}
