import { sql } from './sql/sql.ts'
import type { Store } from './store.ts'

/** Returns a number that changes when the server restarts or another server takes over. */
export async function readServerRun(store: Store): Promise<number> {
  const [row] = await store.read<{ run: number }>(sql`select ${store.dialect.serverRun} as run`)
  return Number(row?.run)
}

const RECENT_MS = 2_000
const recentReads = new WeakMap<Store, { readonly atMs: number; readonly run: Promise<number> }>()

/** Like `readServerRun`, but all callers of a store share one read for two seconds. */
export function recentServerRun(store: Store): Promise<number> {
  const nowMs = store.clock.monotonic()
  const recent = recentReads.get(store)
  if (recent !== undefined && nowMs - recent.atMs < RECENT_MS) return recent.run
  const run = readServerRun(store)
  recentReads.set(store, { atMs: nowMs, run })
  return run
}
