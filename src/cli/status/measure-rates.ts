import { exactReader } from '../../admin/paging/reader.ts'
import { readOutboxes } from '../../admin/queries/delivery.ts'
import { compileSql, type Sql, sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'

export interface Rates {
  /** The total for all outboxes in the store. */
  readonly publishedPerSecond: number
  readonly relayedPerSecond: number
  readonly overMs: number
}

interface RateSample {
  /** The latest sequence number. Unlike a row count, it does not drop when messages are deleted. */
  readonly last: number
  readonly waiting: number
  readonly atMs: number
}

/**
 * Computes the message rates from two samples, `overMs` apart. Messages of rolled-back transactions count as
 * published, because they use sequence numbers too. Returns undefined if the database role lacks the
 * privilege to read the sequence.
 */
export async function measureRates(store: Store, overMs: number): Promise<Rates | undefined> {
  const before = await sample(store)
  if (before === undefined) return undefined
  await store.clock.sleep(overMs)
  const after = await sample(store)
  return after && ratesBetween(before, after)
}

export function ratesBetween(before: RateSample, after: RateSample): Rates {
  const overMs = Math.round(after.atMs - before.atMs)
  const published = Math.max(0, after.last - before.last)
  const relayed = Math.max(0, published - (after.waiting - before.waiting))
  const perSecond = (count: number): number => Math.round((count * 10_000) / overMs) / 10
  return { publishedPerSecond: perSecond(published), relayedPerSecond: perSecond(relayed), overMs }
}

async function sample(store: Store): Promise<RateSample | undefined> {
  const [row] = await store.read<{ last: unknown }>(sql`select (${lastNumber(store)}) as last`)
  if (row === undefined || row.last === null) return undefined
  const atMs = store.clock.monotonic()
  const outboxes = await readOutboxes(await exactReader(store))
  const waiting = outboxes.reduce((sum, { ready, blocked }) => sum + ready.value + blocked.value, 0)
  return { last: Number(row.last), waiting, atMs }
}

/** Selects the last sequence number of the outbox: 0 before the first message, null if access is denied. */
function lastNumber(store: Store): Sql {
  if (store.dialect.name === 'sqlite') {
    return sql`coalesce((select seq from sqlite_sequence where name = ${store.tableName('outbox')}), 0)`
  }
  const { text } = compileSql(store.table('outbox'), store.dialect)
  return sql`
    select case when has_sequence_privilege(s, 'select') then coalesce(pg_sequence_last_value(s), 0) end
    from (select pg_get_serial_sequence(${text}, 'sequence')::regclass::oid as s) as of_outbox`
}
