import { sql } from './sql/sql.ts'
import type { Store } from './store.ts'

/** Returns a number that changes when the server restarts or another server takes over. */
export async function readServerRun(store: Store): Promise<number> {
  const [row] = await store.read<{ run: number }>(sql`select ${store.dialect.serverRun} as run`)
  return Number(row?.run)
}
