/**
 * The statements with which a runner collects the *events* of its items: signals, replies, cancellations and
 * notifications that a child has finished. Each is a row of `work_signal`.
 */

import type { Log } from '../../core/diagnostics/log.ts'
import { hiddenLimit, unindexed } from '../../store/sql/planner.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import { logUnread } from '../replay/leave-memory.ts'
import { kindsAs } from '../rows/columns.ts'
import type { Holder } from '../rows/holders.ts'
import type { StoredRow } from '../rows/row-shape.ts'
import type { CallRow } from '../rows/rows.ts'
import {
  CANCEL,
  isForReceive,
  readReceived,
  SIGNAL_COLUMNS,
  type Signal,
  selectSignals,
  toSignal,
} from '../rows/signals.ts'
import { fillsReadBudget, withinReadBudget } from '../rows/sizes.ts'

/**
 * Returns the SQL after WHERE for the unread events of the kind `g.kind`, oldest first. It omits the events
 * of items that another runner holds. Any runner may read the events of a parked item.
 *
 * With `=` instead of BETWEEN, the planner could drop `unread_in` from the order, and choose another index.
 */
export function unreadFor({ table }: Store, owner: string): Sql {
  const isHeldByOther = sql`(
    select s.held_epoch is not null and s.holder <> ${owner}
    from ${table('work')} as s
    where s.id = work_id
  )`
  return sql`
    unread_in between g.kind and g.kind and ${isHeldByOther} is not true
    order by unread_in, number`
}

const EVENTS_MAX = 200

/** Reads the oldest unread events of these kinds. They stay unread until `markRead`. */
export async function readEvents(store: Store, kinds: readonly string[], owner: string): Promise<Signal[]> {
  const { dialect, table } = store
  const given = kindsAs(dialect, kinds)
  const oldest = sql`${unreadFor(store, owner)} ${hiddenLimit(EVENTS_MAX)}`
  const heads = dialect.lateral
    ? sql`${given} cross join lateral (${selectSignals(store, oldest)}) as e`
    : sql`
        ${given}
        cross join ${table('work_signal')} as e
          on e.number in (select number from ${table('work_signal')} where ${oldest})`
  const events = sql`
    select ${SIGNAL_COLUMNS}
    from ${heads}
    order by e.number
    limit ${EVENTS_MAX}`
  return (await store.read<StoredRow>(withinReadBudget(events, SIGNAL_COLUMNS, 'payload'))).map(toSignal)
}

/** True if `readEvents` may have left events out after these. */
export function isFullRead(events: readonly Signal[]): boolean {
  return events.length === EVENTS_MAX || fillsReadBudget(events.map(({ payload }) => payload))
}

/**
 * Marks events as read. `delivered` are the events that items in this runner's memory have received. The
 * `others` belong to items outside its memory, which this call wakes. An event stays unread if its item is
 * locked or is still marked as held, for example while it is being parked.
 *
 * Returns the number of events that were marked. `missed` lists the events in `others` whose item could not
 * be woken.
 */
export async function markRead(
  store: Store,
  { owner, leaseEpoch }: Holder,
  { delivered, others }: { readonly delivered: readonly Signal[]; readonly others: readonly Signal[] },
): Promise<{ count: number; missed: readonly Signal[] }> {
  const { dialect, table } = store
  const all = [...delivered, ...others]
  const among = (column: string, signals: readonly Signal[], field: 'number' | 'incarnation' | 'workId') =>
    dialect.isOneOf(
      sql.ident(column),
      field === 'workId' ? 'text' : 'bigint',
      signals.map((signal) => signal[field]),
    )
  // Two events can have the same number, so the other columns of the key must match too.
  const isRead = dialect.isOneOf(
    sql`(incarnation || '/' || number || '/' || name || '/' || id)`,
    'text',
    all.map(({ incarnation, number, name, id }) => `${incarnation}/${number}/${name}/${id}`),
  )
  // Leave an event unread if its item is unfinished and may not have seen it. This applies even to a
  // delivered event if the item's row does not name this runner as the holder, as can happen after the store
  // was restored from a backup.
  const mayMissIt = sql`(
    select
      s.incarnation = e.incarnation
        and s.ended_at_ms is null
        and (
          s.held_epoch is null
          or s.holder <> ${owner}
          or s.held_epoch <> ${leaseEpoch}
          or not (${among('incarnation', delivered, 'incarnation')})
        )
    from ${table('work')} as s
    where s.id = e.work_id
  )`
  const mark = (woken: readonly Signal[]) =>
    sql`
      update ${table('work_signal')} as e
      set unread_in = null
      where ${among('number', all, 'number')}
        and ${among('incarnation', all, 'incarnation')}
        and ${isRead}
        and ${unindexed(sql`unread_in is not null`)}
        and (${among('incarnation', woken, 'incarnation')} or ${mayMissIt} is not true)`
  if (others.length === 0)
    return { count: await store.autocommitExecute(mark([]), { urgent: true }), missed: [] }
  const isCancelled = among(
    'incarnation',
    others.filter(({ name }) => name === CANCEL),
    'incarnation',
  )
  // An item that has not begun keeps its delay, unless it is cancelled.
  const isWoken = sql`begun = 1 or ${isCancelled}`
  const parked = sql`
    select id
    from ${table('work')}
    where ${among('id', others, 'workId')}
      and ${unindexed(sql`held_epoch is null and ended_at_ms is null`)}
    ${dialect.forUpdate({ skipLocked: dialect.skipLocked })}`
  // The first claim of an item loads its events only if the claim's snapshot shows one, and that snapshot may
  // be too old. So raise the item's epoch above 0, which makes every claim load the events.
  return store.transaction(
    async (tx) => {
      const woken = await tx.query<{ incarnation: unknown }>(sql`
        update ${table('work')}
        set events = case when ${isWoken} then 1 else events end,
          due_at_ms = case
            when (${isWoken}) and coalesce(due_at_ms > ${dialect.nowMs}, true) then ${dialect.nowMs}
            else due_at_ms
          end,
          epoch = ${dialect.greatest}(epoch, 1),
          cancel = case when ${isCancelled} then 1 else cancel end
        where id in (${parked})
        returning incarnation`)
      const reached = new Set(woken.map((row) => Number(row.incarnation)))
      const count = await tx.execute(mark(others.filter(({ incarnation }) => reached.has(incarnation))))
      return { count, missed: others.filter(({ incarnation }) => !reached.has(incarnation)) }
    },
    { isolation: 'read-committed', urgent: true },
  )
}

/** Logs signals that were never received because they committed while their item was finishing. */
export async function logTooLate(store: Store, log: Log, missed: readonly Signal[]): Promise<void> {
  const signals = missed.filter(isForReceive)
  if (signals.length === 0) return
  const ids = signals.map(({ workId }) => workId)
  const ended = await store.read<{ name: string; incarnation: unknown }>(sql`
    select name, incarnation
    from ${store.table('work')}
    where ${store.dialect.isOneOf(sql`id`, 'text', ids)}
      and ${unindexed(sql`ended_at_ms is not null`)}`)
  for (const { name, incarnation } of ended) {
    const isReceived = await readReceived({ store, query: store.read }, Number(incarnation))
    const unread = signals.filter(
      (signal) => signal.incarnation === Number(incarnation) && !isReceived(signal),
    )
    if (unread.length === 0) continue
    const calls = await store.read<Pick<CallRow, 'kind' | 'step' | 'result'>>(sql`
      select kind, step, case when kind = 'race' then result end as result
      from ${store.table('work_call')}
      where incarnation = ${Number(incarnation)}
        and kind in ('race', 'receive')`)
    logUnread(log, name, unread, calls)
  }
}
