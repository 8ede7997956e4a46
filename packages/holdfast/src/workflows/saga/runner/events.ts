/** The statements with which a runner polls its partitions and collects their events. */

import type { HeldLease } from '../../../primitives/lease/held-lease.ts'
import { fromFloor } from '../../../primitives/worker/due-floor.ts'
import { type Sql, sql } from '../../../store/sql/sql.ts'
import type { Store } from '../../../store/store.ts'
import { ownedNames } from '../journal/owned-leases.ts'
import { CANCEL, type Signal, type SignalRow, selectSignals, toSignal } from '../journal/signals.ts'

export interface PollResult {
  /** The partitions that have due sagas. */
  readonly due: readonly string[]
  /** The partitions that have unread events. */
  readonly unread: readonly string[]
  readonly nowMs: number
  /** The time until the next known work: 0 or less if it is due, and Infinity if none exists. */
  readonly idleMs: number
  /** The time of the first waiting saga or unread event, or Infinity. */
  readonly earliestMs: number
}

/** A table expression with the first waiting saga and unread event of each partition. It takes two index lookups each. */
export function firstWork(store: Store, partitions: readonly string[], floorMs: number): Sql {
  const { dialect, table } = store
  const given = dialect.rowsAs(
    'g',
    [{ name: 'part', type: 'text' }],
    partitions.map((name) => [name]),
  )
  return sql`(select g.part,
      (select poll_at_ms from ${table('saga')} where partition_name = g.part and poll_at_ms is not null and urgency >= 0${fromFloor(store, sql`poll_at_ms`, floorMs)} order by poll_at_ms limit 1) as due_at_ms,
      (select number from ${table('saga_signal')} where unread_in between g.part and g.part${sentFrom(floorMs)} order by unread_in, number limit 1) as unread
    from ${given} limit ${partitions.length}) as found`
}

/** Checks these partitions for work. */
export async function pollPartitions(
  store: Store,
  partitions: readonly string[],
  floorMs = 0,
): Promise<PollResult> {
  const { dialect } = store
  const rows = await store.read<{ part: string | null; due_at_ms: unknown; unread: unknown }>(
    sql`select null as part, ${dialect.nowMs} as due_at_ms, null as unread union all
      select * from ${firstWork(store, partitions, floorMs)} where due_at_ms is not null or unread is not null`,
  )
  const nowMs = Number(rows.find(({ part }) => part === null)?.due_at_ms)
  const partsWhere = (matches: (row: (typeof rows)[number]) => boolean): string[] =>
    rows.filter(matches).flatMap(({ part }) => part ?? [])
  return {
    due: partsWhere(({ due_at_ms }) => due_at_ms !== null && Number(due_at_ms) <= nowMs),
    unread: partsWhere(({ unread }) => unread !== null),
    nowMs,
    earliestMs: Math.min(
      ...rows.flatMap((row) =>
        row.part === null ? [] : [Number(row.due_at_ms ?? Infinity), Number(row.unread ?? Infinity) / 1_000],
      ),
    ),
    idleMs: Math.min(
      ...rows
        .filter(({ part }) => part !== null)
        .map((row) => (row.unread === null ? Number(row.due_at_ms) - nowMs : 0)),
    ),
  }
}

/** The number of an event is at least its time in microseconds. */
function sentFrom(floorMs: number): Sql {
  return floorMs ? sql` and number >= ${floorMs * 1_000}` : sql``
}

export const EVENTS_MAX = 200

/** Reads the oldest unread events of these partitions. They stay unread until `markRead`. */
export async function readEvents(
  store: Store,
  partitions: readonly string[],
  floorMs = 0,
): Promise<Signal[]> {
  const { dialect, table } = store
  const given = dialect.rowsAs(
    'g',
    [{ name: 'part', type: 'text' }],
    partitions.map((name) => [name]),
  )
  const oldest = sql`unread_in between g.part and g.part${sentFrom(floorMs)} order by unread_in, number limit (select ${sql.raw(`${EVENTS_MAX}`)})`
  const heads = dialect.lateral
    ? sql`${given} cross join lateral (${selectSignals(store, oldest)}) as e`
    : sql`${given} cross join ${table('saga_signal')} as e on e.number in (select number from ${table('saga_signal')} where ${oldest})`
  return (
    await store.read<SignalRow>(sql`select e.* from ${heads} order by e.number limit ${EVENTS_MAX}`)
  ).map(toSignal)
}

/**
 * Marks events as read, and returns their number. `delivered` are those that sagas in memory have received.
 * The sagas of the `others` are woken. An event stays unread if its saga is locked or is still marked as held,
 * for example while it is being parked.
 */
export function markRead(
  store: Store,
  held: readonly HeldLease[],
  { delivered, others }: { readonly delivered: readonly Signal[]; readonly others: readonly Signal[] },
  hasFloor = false,
): Promise<number> {
  const { dialect, table } = store
  const all = [...delivered, ...others]
  const among = (column: string, signals: readonly Signal[], field: 'number' | 'incarnation' | 'sagaId') =>
    dialect.isOneOf(
      sql.ident(column),
      field === 'sagaId' ? 'text' : 'bigint',
      signals.map((signal) => signal[field]),
    )
  // Numbers can repeat, so the whole key must match.
  const isRead = dialect.isOneOf(
    sql`(incarnation || '/' || number || '/' || name || '/' || id)`,
    'text',
    all.map(({ incarnation, number, name, id }) => `${incarnation}/${number}/${name}/${id}`),
  )
  // A restored store may have lost that a saga is held.
  const mark = (woken: readonly Signal[]) =>
    sql`update ${table('saga_signal')} as e set unread_in = null
      where ${among('number', all, 'number')} and ${among('incarnation', all, 'incarnation')} and ${isRead} and coalesce(unread_in, '') in ${ownedNames(store, held)}
      and (${among('incarnation', woken, 'incarnation')} or (select s.incarnation = e.incarnation and s.ended_at_ms is null
        and (s.held_epoch is null or not (${among('incarnation', delivered, 'incarnation')}))
        from ${table('saga')} as s where s.id = e.saga_id) is not true)`
  if (others.length === 0) return store.autocommitExecute(mark([]), { urgent: true })
  const isCancelled = among(
    'incarnation',
    others.filter(({ name }) => name === CANCEL),
    'incarnation',
  )
  const isWoken = sql`begun = 1 or ${isCancelled}`
  // `events` would put the saga at the beginning of the index, below the floor.
  const wake = hasFloor
    ? sql`due_at_ms = case when ${isWoken} then least(due_at_ms, ${dialect.nowMs}) else due_at_ms end`
    : sql`events = case when ${isWoken} then 1 else events end`
  return store.transaction(
    async (tx) => {
      const woken = await tx.query<{ incarnation: unknown }>(
        sql`update ${table('saga')} set ${wake},
            cancel = case when ${isCancelled} then 1 else cancel end
          where id in (select id from ${table('saga')} where ${among('id', others, 'sagaId')} and coalesce(held_epoch, ended_at_ms) is null
            and partition_name || '' in ${ownedNames(store, held)}${dialect.forUpdate({ skipLocked: dialect.skipLocked })})
          returning incarnation`,
      )
      const reached = new Set(woken.map((row) => Number(row.incarnation)))
      return tx.execute(mark(others.filter(({ incarnation }) => reached.has(incarnation))))
    },
    { isolation: 'read-committed', urgent: true },
  )
}
