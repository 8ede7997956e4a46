import { sql } from '../store/sql.ts'
import type { Store } from '../store/store.ts'

interface StoredFence {
  readonly resource: string
  /** Decimal text, because a number cannot hold every token. */
  readonly token: string
  readonly holder: string
}

const COLUMNS = sql`resource, cast(token as text) as token, holder`

/** Returns the fences with the highest tokens. */
export function listFences(store: Store, limit: number): Promise<StoredFence[]> {
  return store.read(
    sql`select ${COLUMNS} from ${store.table('fence')} as fence order by fence.token desc, resource limit ${limit}`,
  )
}

export async function findFence(store: Store, resource: string): Promise<StoredFence | undefined> {
  const [fence] = await store.read<StoredFence>(
    sql`select ${COLUMNS} from ${store.table('fence')} where resource = ${resource}`,
  )
  return fence
}

/**
 * Returns the deleted fence. Waits for a transaction that has passed the fence, because that transaction
 * locks the row.
 */
export async function deleteFence(store: Store, resource: string): Promise<StoredFence | undefined> {
  const [fence] = await store.query<StoredFence>(
    sql`delete from ${store.table('fence')} where resource = ${resource} returning ${COLUMNS}`,
  )
  return fence
}
