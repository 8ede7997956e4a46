import { sql } from '../../../src/store/sql/sql.ts'
import type { Store } from '../../../src/store/store.ts'

export interface StoreUnderTest {
  readonly store: Store
  /** A second store on the same database, with separate connections. */
  readonly other: Store
  close(): Promise<void>
}

/** The fixture of every test: two stores on a fresh database with the table `item(id, amount)`. */
export interface StoreFixture {
  readonly store: Store
  readonly other: Store
  /** Returns the sorted ids of the committed rows in `item`. */
  ids(): Promise<string[]>
}

export function put(tx: Pick<Store, 'execute'>, id: string, amount: number | bigint = 1): Promise<number> {
  return tx.execute(sql`insert into item (id, amount) values (${id}, ${amount})`)
}
