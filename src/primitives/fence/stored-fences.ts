import { sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'

interface StoredFence {
  readonly resource: string
  /** The token as a decimal string, because a token can be too large for a JavaScript number. */
  readonly token: string
  readonly holder: string
}

const COLUMNS = sql`resource, cast(token as text) as token, holder`

/** Returns the fences with the highest tokens. */
export function listFences(store: Store, limit: number): Promise<StoredFence[]> {
  return store.read(sql`
    select ${COLUMNS}
    from ${store.table('fence')} as fence
    order by fence.token desc, resource
    limit ${limit}`)
}

export async function findFence(store: Store, resource: string): Promise<StoredFence | undefined> {
  const [fence] = await store.read<StoredFence>(
    sql`select ${COLUMNS} from ${store.table('fence')} where resource = ${resource}`,
  )
  return fence
}

/** Deletes the fence of a resource and returns it. Waits if an open transaction has locked the fence. */
export async function deleteFence(store: Store, resource: string): Promise<StoredFence | undefined> {
  const [fence] = await store.query<StoredFence>(
    sql`delete from ${store.table('fence')} where resource = ${resource} returning ${COLUMNS}`,
  )
  return fence
}
