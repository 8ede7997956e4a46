import type { StoreAt } from '#support/store-at'
import { freshStore, type StoreKind, storeKinds } from '#support/stores'
import { sql } from '../../../src/store/sql/sql.ts'
import type { Store } from '../../../src/store/store.ts'

/**
 * Stores with all Holdfast tables and a table `applied`. That table has no unique key, so a message that is
 * applied twice leaves two rows.
 */
export const stores: readonly { readonly name: StoreKind; open(): Promise<StoreAt> }[] = storeKinds.map(
  (name) => ({
    name,
    async open() {
      const opened = await freshStore(name)
      await opened.store.execute('create table applied (message_id text not null, note text not null)')
      return opened
    },
  }),
)

/** Returns the notes that handlers have committed, in the table's physical order. */
export async function applied(store: Store): Promise<string[]> {
  const rows = await store.query<{ note: string }>('select note from applied')
  return rows.map((row) => row.note)
}

export function apply(id: string, note: string) {
  return sql`insert into applied (message_id, note) values (${id}, ${note})`
}
