import { randomUUID } from 'node:crypto'
import type { LockRequest } from '../../../src/concurrency/lock/engine.ts'
import { sql } from '../../../src/store/sql/sql.ts'
import type { Store } from '../../../src/store/store.ts'

/** Returns the holders and waiters in the row of a lock, including expired entries. */
export async function storedHolders(store: Store, name: string): Promise<string[]> {
  const [row] = await store.query<{ entries: string }>(
    sql`select cast(entries as text) as entries from ${store.table('lock')} where name = ${name}`,
  )
  if (row === undefined) throw new Error(`no lock ${name}`)
  return (JSON.parse(row.entries) as { holder: string }[]).map(({ holder }) => holder)
}

/**
 * Changes the stored times of all locks as if `ms` had passed. A negative `ms` simulates a clock that was set
 * back.
 */
export async function passTime(store: Store, ms: number): Promise<void> {
  await store.execute(sql`update ${store.table('lock')} set changed_ms = changed_ms - ${ms}`)
}

/** A token that is far higher than any token derived from the clock, and too large for a `number`. */
export const AHEAD = 2n ** 60n

/** Stores a free lock whose last token is `AHEAD`, and returns its name. */
export async function lockAhead(store: Store): Promise<string> {
  const name = randomUUID()
  await store.execute(
    sql`insert into ${store.table('lock')} (name, token, entries, changed_ms) values (${name}, ${AHEAD}, '[]', ${store.dialect.nowMs})`,
  )
  return name
}

export const TTL_MS = 60_000

/** Creates a request with a random holder. The default mode is exclusive. */
export function request(name: string, more: Partial<LockRequest> = {}): LockRequest {
  return { name, holder: randomUUID(), mode: 'exclusive', limit: 1, ttlMs: TTL_MS, ...more }
}
