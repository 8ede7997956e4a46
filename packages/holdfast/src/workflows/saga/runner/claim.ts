/** The SQL statements with which a runner finds, loads and releases sagas. */
import type { HeldLease } from '../../../primitives/lease/held-lease.ts'
import { type Sql, sql } from '../../../store/sql/sql.ts'
import type { OwnTransaction, Store } from '../../../store/store.ts'
import type { AnySaga } from '../definition.ts'
import { markUnknown, readCalls } from '../journal/journal-statements.ts'
import { ownedLeases } from '../journal/owned-leases.ts'
import type { CallRow, SagaRow, SagaState } from '../journal/rows.ts'
import { readSignals, type Signal } from '../journal/signals.ts'
import { admit } from './limits.ts'

export interface ClaimedSaga {
  readonly row: SagaRow
  readonly calls: readonly CallRow[]
  readonly signals: readonly Signal[]
}

export interface Claim {
  readonly claimed: readonly ClaimedSaga[]
  /** True if more sagas might be due. This can be true even if a concurrency limit left `claimed` empty. */
  readonly hasMore: boolean
}

interface SagaEvents {
  readonly id: string
  readonly incarnation: number
  readonly cancel: boolean
  readonly count: number
  readonly signals: readonly Signal[]
}

export interface PollResult {
  readonly isDue: boolean
  readonly hasEvents: boolean
  readonly nowMs: number
}

/** Checks these partitions for work: sagas that are due, and unread events of loaded sagas. */
export async function pollPartitions(store: Store, partitions: readonly string[]): Promise<PollResult> {
  const { dialect, table } = store
  const here = inPartitions(store, partitions)
  const due = sql`select 1 from ${table('saga')} where ${here} and poll_at_ms <= ${dialect.nowMs} limit 1`
  const events = sql`select 1 from ${table('saga')} where ${here} and ${IN_MEMORY} and events > 0 limit 1`
  const [row] = await store.read<{ now_ms: unknown; due: unknown; events: unknown }>(
    sql`select ${dialect.nowMs} as now_ms, (${due}) as due, (${events}) as events`,
  )
  return {
    isDue: (row?.due ?? null) !== null,
    hasEvents: (row?.events ?? null) !== null,
    nowMs: Number(row?.now_ms),
  }
}

const EVENTS_MAX = 1_000

/** Matches sagas in a runner's memory. The check of `ended_at_ms` enables the index `saga_unfinished`. */
const IN_MEMORY = sql.raw('held_epoch is not null and ended_at_ms is null')

/** Reads the events of sagas in memory. They stay unread until `markRead`. */
export async function readEvents(store: Store, partitions: readonly string[]): Promise<SagaEvents[]> {
  const rows = await store.read<{ id: string; incarnation: unknown; cancel: unknown; events: unknown }>(
    sql`select id, incarnation, cancel, events from ${store.table('saga')} where ${inPartitions(store, partitions)} and ${IN_MEMORY}
      and events > 0 limit ${EVENTS_MAX}`,
  )
  if (rows.length === 0) return []
  const ids = rows.map((row) => row.id)
  const signals = await store.transaction((tx) => readSignals(tx, ids), { readOnly: true })
  return rows.map(({ id, incarnation, cancel, events }) => ({
    id,
    incarnation: Number(incarnation),
    cancel: Number(cancel) === 1,
    count: Number(events),
    signals: signals.get(id) ?? [],
  }))
}

/** Marks events as read. If a saga has received more events since `readEvents`, its events stay unread. */
export async function markRead(
  store: Store,
  held: readonly HeldLease[],
  events: readonly SagaEvents[],
): Promise<void> {
  const { dialect, table } = store
  for (const count of new Set(events.map((event) => event.count))) {
    const ids = events.filter((event) => event.count === count).map(({ id }) => id)
    await store.execute(
      sql`update ${table('saga')} set events = 0 where ${dialect.isOneOf(sql.ident('id'), 'text', ids)} and events = ${count}
        and ${inOwned(store, held)}`,
    )
  }
}

/**
 * Loads due sagas, the most urgent first. Locks the leases FOR KEY SHARE, so that another runner cannot take
 * over a partition during the load.
 */
export function claim(
  store: Store,
  {
    held,
    known,
    limit,
    canLoad,
  }: {
    readonly held: readonly HeldLease[]
    readonly known: ReadonlyMap<string, AnySaga>
    readonly limit: number
    readonly canLoad: (row: SagaRow) => boolean
  },
): Promise<Claim> {
  return store.transaction(
    async (tx) => {
      const epochs = await validEpochs(tx, held)
      if (epochs.size === 0) return { claimed: [], hasMore: false }
      const due = (await lockDue(tx, [...epochs.keys()], limit)).filter(canLoad)
      const rows = await admit(tx, due, known)
      const hasMore = due.length >= limit
      if (rows.length === 0) return { claimed: [], hasMore }
      const ids = rows.map((row) => row.id)
      for (const [partition, epoch] of epochs) {
        const own = rows.filter((row) => row.partition === partition).map((row) => row.id)
        if (own.length > 0) await markHeld(tx, own, epoch)
      }
      const calls = await readCalls(
        tx,
        rows.map((row) => row.incarnation),
      )
      const signals = await readSignals(tx, ids)
      const claimed = rows.map((row) => ({
        row,
        calls: calls.get(row.incarnation) ?? [],
        signals: signals.get(row.id) ?? [],
      }))
      return { claimed, hasMore }
    },
    { isolation: 'read-committed', urgent: true },
  )
}

async function validEpochs(tx: OwnTransaction, held: readonly HeldLease[]): Promise<Map<string, bigint>> {
  const rows = await tx.query<{ name: string; epoch: string | number | bigint }>(
    sql`select name, epoch from ${ownedLeases(tx.store, held)}${tx.store.dialect.forKeyShare}`,
  )
  const stored = new Map(rows.map((row) => [row.name, BigInt(row.epoch)]))
  return new Map(
    held.filter(({ name, epoch }) => stored.get(name) === epoch).map(({ name, epoch }) => [name, epoch]),
  )
}

export interface StoredSaga {
  readonly id: string
  readonly incarnation: unknown
  readonly name: string
  readonly partition_name: string
  readonly state: SagaState
  readonly cancel: unknown
  readonly crashes: unknown
  readonly priority: unknown
  readonly started_at_ms: unknown
  readonly deadline_at_ms: unknown
  readonly parent_id: string | null
  readonly flow_key: string | null
  readonly input: string | null
  readonly continues: string | null
  readonly context: string | null
}

export const SAGA_COLUMNS = sql.raw(
  'id, incarnation, name, partition_name, state, cancel, crashes, priority, started_at_ms, deadline_at_ms, parent_id, flow_key, input, continues, context',
)

export function toSagaRow(row: StoredSaga): SagaRow {
  return {
    id: row.id,
    incarnation: Number(row.incarnation),
    name: row.name,
    partition: row.partition_name,
    state: row.state,
    cancel: Number(row.cancel) === 1,
    crashes: Number(row.crashes),
    priority: Number(row.priority),
    startedAtMs: Number(row.started_at_ms),
    deadlineAtMs: row.deadline_at_ms === null ? null : Number(row.deadline_at_ms),
    parentId: row.parent_id,
    flowKey: row.flow_key,
    input: row.input,
    continues: row.continues,
    context: row.context,
  }
}

async function lockDue(tx: OwnTransaction, partitions: readonly string[], limit: number): Promise<SagaRow[]> {
  const { store } = tx
  const { dialect } = store
  const rows = await tx.query<StoredSaga>(
    sql`select ${SAGA_COLUMNS} from ${store.table('saga')} where ${inPartitions(store, partitions)}
      and poll_at_ms <= ${dialect.nowMs} order by poll_at_ms limit ${limit}${dialect.forUpdate({ skipLocked: dialect.skipLocked })}`,
  )
  return rows.map(toSagaRow)
}

async function markHeld(tx: OwnTransaction, ids: readonly string[], epoch: bigint): Promise<void> {
  const { store } = tx
  await tx.execute(
    sql`update ${store.table('saga')} set held_epoch = ${epoch}, begun = 1, events = 0
      where ${store.dialect.isOneOf(sql.ident('id'), 'text', ids)}`,
  )
}

/** Returns the ids of the sagas that are in a runner's memory, according to the store. */
export async function readHeld(store: Store, partitions: readonly string[]): Promise<string[]> {
  const rows = await store.read<{ id: string }>(
    sql`select id from ${store.table('saga')} where ${inPartitions(store, partitions)} and ${IN_MEMORY}`,
  )
  return rows.map((row) => row.id)
}

/**
 * Makes sagas available for loading again after their runner has crashed or dropped them. Marks the outcome
 * of their unfinished calls as unknown. After a takeover, omit `ids` to release all sagas of the partitions.
 */
export async function release(
  store: Store,
  held: readonly HeldLease[],
  ids?: readonly string[],
): Promise<number> {
  const { dialect, table } = store
  const partitions = held.map(({ name }) => name)
  if (ids === undefined && (await readHeld(store, partitions)).length === 0) return 0
  return store.transaction(
    async (tx) => {
      const which = ids === undefined ? sql`` : sql` and ${dialect.isOneOf(sql.ident('id'), 'text', ids)}`
      const lost = sql`${inPartitions(store, partitions)} and ${inOwned(store, held)} and ${IN_MEMORY}${which}`
      const rows = await tx.query<{ id: string; incarnation: unknown }>(
        sql`select id, incarnation from ${table('saga')} where ${lost}${dialect.forUpdate()}`,
      )
      if (rows.length === 0) return 0
      const incarnations = rows.map((row) => Number(row.incarnation))
      await markUnknown(tx, incarnations)
      return tx.execute(
        sql`update ${table('saga')} set held_epoch = null, events = 1, crashes = crashes + 1 where ${dialect.isOneOf(
          sql.ident('id'),
          'text',
          rows.map((row) => row.id),
        )}`,
      )
    },
    { isolation: 'read-committed', urgent: true },
  )
}

/**
 * Restricts a statement to partitions that the runner still owns, because a runner might not know that it has
 * lost a lease. The lock on the lease rows makes a takeover wait for the statement.
 */
function inOwned(store: Store, held: readonly HeldLease[]): Sql {
  return sql`partition_name in (select name from ${ownedLeases(store, held)}${store.dialect.forKeyShare})`
}

function inPartitions(store: Store, partitions: readonly string[]): Sql {
  return store.dialect.isOneOf(sql.ident('partition_name'), 'text', partitions)
}
