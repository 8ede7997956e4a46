/** The stores of real `holdfast()` instances, for tests that call an engine directly. */

import { type Holdfast, holdfast, type OwnTransaction } from 'holdfast'
import * as v from 'valibot'
import { assembleHoldfast, HoldfastOptions } from '../../src/api/holdfast.ts'
import { INTERNALS } from '../../src/api/internals.ts'
import type { PgPoolLike } from '../../src/store/postgres/postgres-client.ts'
import { PostgresEngine } from '../../src/store/postgres/postgres-engine.ts'
import type { Store } from '../../src/store/store.ts'
import { openHoldfast } from './database/open-holdfast.ts'

/** With this schema, the SQL of a test can use the same table names on PostgreSQL and on SQLite. */
const TEST_SCHEMA = 'public'

export interface StoreAt extends AsyncDisposable {
  readonly hf: Holdfast<OwnTransaction>
  readonly store: Store
  /** The PostgreSQL URL or SQLite path with which another process can open the same database. */
  readonly at: string
}

/** SQLite ignores these settings. */
export interface PostgresSettings {
  readonly schema?: string
  /** The size of the pool. */
  readonly max?: number
  readonly options?: string
  readonly idle_in_transaction_session_timeout?: number
}

/** Calls `holdfast(url)`, and returns its store. Also works in child processes of tests. */
export function openStoreAt(at: string, settings: PostgresSettings = {}): StoreAt {
  const hf = at.startsWith('postgres')
    ? openPostgres(at, settings)
    : holdfast(`sqlite:${at}`, { synchronous: 'normal' })
  return { hf, store: storeOf(hf), at, [Symbol.asyncDispose]: () => hf.close() }
}

/** Does the same as `holdfast(url)`, but on a pool that the test controls. */
export function storeOnPool(pool: PgPoolLike, given: HoldfastOptions = {}): Store {
  const options = v.parse(HoldfastOptions, { schema: TEST_SCHEMA, ...given })
  return storeOf(assembleHoldfast(new PostgresEngine(pool, options.prepare), options))
}

const instances = new WeakMap<Store, Holdfast<OwnTransaction>>()

export function storeOf(hf: Holdfast<OwnTransaction>): Store {
  const { store } = hf[INTERNALS]
  instances.set(store, hf)
  return store
}

/** The reverse of `storeOf`. Returns undefined for the bare stores of store-engines.ts. */
export function instanceOf(store: Store): Holdfast<OwnTransaction> | undefined {
  return instances.get(store)
}

function openPostgres(at: string, { schema = TEST_SCHEMA, max, ...parameters }: PostgresSettings) {
  const url = new URL(at)
  for (const [name, value] of Object.entries(parameters)) url.searchParams.set(name, String(value))
  return openHoldfast(url.href, { schema, maxConnections: max })
}
