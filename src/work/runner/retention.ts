import { isHoldfastError } from '../../core/errors/errors.ts'
import { barrierExpiry } from '../../primitives/idempotency/expiry.ts'
import { Cleanup, type Expiry } from '../../primitives/worker/expiry.ts'
import { replanned } from '../../store/sql/planner.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store, Transaction } from '../../store/store.ts'
import type { ResolvedDefinition } from '../definition/definition.ts'
import { barrierStoresOf } from '../replay/barriers.ts'
import { columns } from '../rows/columns.ts'
import { inIndex, RETENTION, WORK_EXPIRES } from '../rows/conditions.ts'
import { type EndedItem, hasAncestor, removeWork } from '../rows/removal.ts'
import { hasEnded, WORK_STATES } from '../rows/states.ts'

export const workExpiry: Expiry = {
  table: 'work',
  key: 'id',
  where: () => sql.raw(`${WORK_EXPIRES} is not null`),
  order: WORK_EXPIRES,
  afterMs: 0,
  async remove(tx, from) {
    const isNeeded = hasAncestor(tx.store, sql`expired`, isKept(tx.store))
    const rows = await tx.query<EndedItem & { is_needed: unknown }>(
      replanned(
        sql`select id, incarnation, case when ${isNeeded} then 1 else 0 end as is_needed from ${from}`,
      ),
    )
    await removeWork(
      tx,
      rows.filter((row) => !Number(row.is_needed)),
    )
    await postpone(
      tx,
      rows.flatMap((row) => (Number(row.is_needed) ? row.id : [])),
    )
    return rows.length
  },
}

/**
 * Postpones the expiry of items that an ancestor still needs. The delay is 10% of the time since they
 * finished, plus one minute, so that the next cleanup skips them.
 */
async function postpone(tx: Transaction, ids: readonly string[]): Promise<void> {
  if (ids.length === 0) return
  const { table, dialect } = tx.store
  await tx.execute(sql`
    update ${table('work')}
    set kept_ms = (${dialect.nowMs} - ended_at_ms) * 11 / 10 + 60000 - ${sql.raw(RETENTION)}
    where ${dialect.isOneOf(sql`id`, 'text', ids)}`)
}

/**
 * Returns the cleanup for the barrier rows that the steps of `definitions` have written, possibly in other
 * databases. An unfinished saga still needs its rows, because a step without its row would not be
 * compensated. So the cleanup extends each row's retention by the age of the oldest unfinished item. It runs
 * here, because the workers of the barrier's own database cannot know that age.
 */
export function createBarrierCleanup(
  store: Store,
  definitions: readonly ResolvedDefinition[],
): Pick<Cleanup, 'run'> {
  const expiries = definitions.map(({ name }) => barrierExpiry(name))
  const cleanups = new Map<Store, Cleanup>()
  return {
    async run(signal) {
      for (const other of definitions.flatMap(barrierStoresOf))
        if (!cleanups.has(other)) cleanups.set(other, new Cleanup(other, expiries))
      if (cleanups.size === 0) return false
      const heldMs = await readOldestAgeMs(store)
      // A store of `citusStores` is closed when it moves. Its copy is added here once a step has used it.
      const unlessClosed = (error: unknown) =>
        !isHoldfastError(error, 'STORE_CLOSED') && Promise.reject(error)
      const passes = [...cleanups.values()].map((one) => one.run(signal, heldMs).catch(unlessClosed))
      return (await Promise.all(passes)).includes(true)
    },
  }
}

async function readOldestAgeMs(store: Store): Promise<number> {
  // Skips through the index `work_state` with one lookup for each state and name, instead of reading all
  // unfinished items.
  const first = (column: string, where: Sql) =>
    sql`(
      select ${sql.ident(column)}
      from ${store.table('work')}
      where state = g.state
        and ${where}
      order by ${sql.ident(column)}
      limit 1
    )`
  const unfinished = WORK_STATES.filter((state) => !hasEnded(state)).map((state) => [state])
  const states = store.dialect.rowsAs('g', columns('state'), unfinished)
  // `names` lists each pair of an unfinished state and a name. The outer query reads the earliest start of
  // each pair.
  const [oldest] = await store.read<{ age_ms: unknown }>(sql`
    with recursive names as (
      select g.state, ${first('name', inIndex('state'))} as name
      from ${states}
      union all
      select g.state, ${first('name', sql`name > g.name`)}
      from names as g
      where g.name is not null
    )
    select ${store.dialect.nowMs} - min(${first('started_at_ms', sql`name = g.name`)}) as age_ms
    from names as g`)
  return Math.max(0, Number(oldest?.age_ms ?? 0))
}

/**
 * Returns the condition that an item is unfinished or within its retention. Its descendants are then kept
 * too, because the item may still compensate them, or be retried.
 */
function isKept({ dialect }: Store): Sql {
  return sql`ended_at_ms is null or ended_at_ms + ${sql.raw(RETENTION)} > ${dialect.nowMs}`
}
