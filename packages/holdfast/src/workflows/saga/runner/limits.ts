/**
 * Concurrency and rate limits, enforced across all processes.
 *
 * A saga occupies a slot only while a runner has it in memory, so parked and stuck sagas occupy none. A due
 * saga that finds no free slot is marked as `queued`. When a saga leaves memory, the same transaction takes
 * the oldest sagas out of the queue, and they ask for a slot again.
 *
 * Slots are counted while the definition's row in `saga_flow` is locked. Without that lock, two processes
 * could both take the last slot.
 */

import { CLOCK_TOLERANCE_MS } from '../../../core/time/clock-tolerance.ts'
import { sql } from '../../../store/sql/sql.ts'
import type { OwnTransaction, Store, Transaction } from '../../../store/store.ts'
import type { AnySaga, Saga } from '../definition.ts'
import type { SagaRow } from '../journal/rows.ts'

type Limits = Saga<never, unknown>['options']

/**
 * Returns the sagas that the limits allow to run now. The other sagas are queued, or postponed until the next
 * window of the rate limit.
 */
export async function admit(
  tx: OwnTransaction,
  rows: readonly SagaRow[],
  known: ReadonlyMap<string, AnySaga>,
): Promise<SagaRow[]> {
  const candidates = limitedByName(rows, known)
  const refused = new Set<SagaRow>()
  const queued: string[] = []
  // Lock in sorted order, so that two processes cannot deadlock.
  for (const name of [...candidates.keys()].sort()) {
    const { concurrency = Infinity, concurrencyPerKey, rate } = (known.get(name) as AnySaga).options as Limits
    await lockFlow(tx, name)
    let left = concurrency === Infinity ? concurrency : concurrency - (await countHeld(tx, name))
    const leftOfKey = new Map<string, number>()
    for (const row of candidates.get(name) ?? []) {
      const key = row.flowKey ?? ''
      if (concurrencyPerKey !== undefined && !leftOfKey.has(key))
        leftOfKey.set(key, concurrencyPerKey - (await countHeld(tx, name, key)))
      if (left <= 0 || (leftOfKey.get(key) ?? Infinity) <= 0) {
        refused.add(row)
        queued.push(row.id)
        continue
      }
      const untilMs = rate && (await takeFromRate(tx, `${name}\n${key}`, rate, row))
      if (untilMs !== undefined) {
        refused.add(row)
        await postpone(tx, row.id, untilMs)
        continue
      }
      left -= 1
      leftOfKey.set(key, (leftOfKey.get(key) ?? Infinity) - 1)
    }
  }
  if (queued.length > 0) {
    const { table, dialect } = tx.store
    await tx.execute(
      sql`update ${table('saga')} set queued = 1 where ${dialect.isOneOf(sql.ident('id'), 'text', queued)}`,
    )
  }
  return rows.filter((row) => !refused.has(row))
}

/** Groups the sagas to which a limit applies by the name of their definition. */
function limitedByName(
  rows: readonly SagaRow[],
  known: ReadonlyMap<string, AnySaga>,
): Map<string, SagaRow[]> {
  const candidates = new Map<string, SagaRow[]>()
  for (const row of rows) {
    // Cancelled sagas bypass the limits, so that they can end without delay.
    if (known.get(row.name)?.isLimited === true && !row.cancel)
      candidates.set(row.name, [...(candidates.get(row.name) ?? []), row])
  }
  return candidates
}

async function postpone(tx: OwnTransaction, id: string, untilMs: number): Promise<void> {
  await tx.execute(
    sql`update ${tx.store.table('saga')} set due_at_ms = ${untilMs}, events = 0 where id = ${id}`,
  )
}

async function lockFlow(tx: Transaction, key: string): Promise<void> {
  const { store } = tx
  const table = store.table('saga_flow')
  await tx.execute(
    sql`insert into ${table} (flow_key, window_at_ms, used) values (${key}, 0, 0) on conflict (flow_key) do nothing`,
  )
  await tx.query(sql`select flow_key from ${table} where flow_key = ${key}${store.dialect.forUpdate()}`)
}

async function countHeld(tx: Transaction, name: string, key?: string): Promise<number> {
  const ofKey = key === undefined ? sql`flow_key is not null` : sql`flow_key = ${key}`
  const [row] = await tx.query<{ n: unknown }>(
    sql`select count(*) as n from ${tx.store.table('saga')} where name = ${name} and ${ofKey} and held_epoch is not null`,
  )
  return Number(row?.n)
}

/**
 * Applies the rate limit to a saga's first run. Returns undefined if the saga can run now. If the limit is
 * reached, returns the start time of the next window.
 */
async function takeFromRate(
  tx: OwnTransaction,
  key: string,
  { limit, perMs }: { readonly limit: number; readonly perMs: number },
  { id }: SagaRow,
): Promise<number | undefined> {
  const { store } = tx
  const table = store.table('saga_flow')
  const [saga] = await tx.query<{ begun: unknown }>(
    sql`select begun from ${store.table('saga')} where id = ${id}`,
  )
  if (Number(saga?.begun) === 1) return undefined
  await lockFlow(tx, key)
  const [row] = await tx.query<{ window_at_ms: unknown; used: unknown; now_ms: unknown }>(
    sql`select window_at_ms, used, ${store.dialect.nowMs} as now_ms from ${table} where flow_key = ${key}`,
  )
  const nowMs = Number(row?.now_ms)
  const windowAtMs = Number(row?.window_at_ms)
  const isNew = nowMs >= windowAtMs + perMs || windowAtMs > nowMs + CLOCK_TOLERANCE_MS
  const used = isNew ? 0 : Number(row?.used)
  if (used >= limit) return Math.ceil(windowAtMs + perMs)
  await tx.execute(
    sql`update ${table} set window_at_ms = ${isNew ? nowMs : windowAtMs}, used = ${used + 1} where flow_key = ${key}`,
  )
  return undefined
}

/**
 * Takes the oldest sagas out of the queue, as many as the concurrency limit allows. If `key` is given,
 * considers only sagas with that key.
 */
export async function fillFreeSlots(
  tx: Transaction,
  name: string,
  { concurrency, concurrencyPerKey }: Limits,
  key: string | undefined,
): Promise<void> {
  const { table, dialect } = tx.store
  await lockFlow(tx, name)
  const limit = key === undefined ? concurrency : concurrencyPerKey
  const left = limit === undefined ? FILLED_MAX : limit - (await countHeld(tx, name, key))
  if (left <= 0) return
  const ofKey = key === undefined ? sql`` : sql` and coalesce(flow_key, '') = ${key}`
  const hasFreeSlot =
    concurrencyPerKey === undefined || key !== undefined
      ? sql``
      : sql` and (select count(*) from ${table('saga')} as held where held.name = waiting.name
          and held.flow_key = waiting.flow_key and held.held_epoch is not null) < ${concurrencyPerKey}`
  const rows = await tx.query<{ id: string }>(
    sql`select id from ${table('saga')} as waiting where name = ${name} and queued = 1${ofKey}${hasFreeSlot}
      order by started_at_ms limit ${Math.min(left, FILLED_MAX)}`,
  )
  if (rows.length === 0) return
  await tx.execute(
    sql`update ${table('saga')} set queued = 0 where ${dialect.isOneOf(
      sql.ident('id'),
      'text',
      rows.map((row) => row.id),
    )}`,
  )
}

const FILLED_MAX = 100

/** Dequeues all sagas of a partition after a takeover, because the new holder may have different limits. */
export async function emptyQueue(store: Store, partition: string): Promise<void> {
  const isQueued = sql`partition_name = ${partition} and ended_at_ms is null and queued = 1`
  const found = await store.read(sql`select 1 from ${store.table('saga')} where ${isQueued} limit 1`)
  if (found.length > 0)
    await store.execute(sql`update ${store.table('saga')} set queued = 0 where ${isQueued}`)
}
