import { HoldfastError } from '../../core/errors/errors.ts'
import { poolOfStore } from '../pool-of.ts'
import type { DialectName } from '../sql/dialect.ts'
import { compileSql } from '../sql/sql.ts'
import type { Store } from '../store.ts'

/**
 * Decides when several open stores are interchangeable. For example, a function that needs only `dialect` can
 * use any PostgreSQL store for a PostgreSQL transaction.
 */
export type StoreNeed = 'dialect' | 'tables' | 'database'

const open = new Set<WeakRef<Store>>()
const collected = new FinalizationRegistry<WeakRef<Store>>((ref) => open.delete(ref))

/** Registers a store and returns a function that unregisters it. */
export function addOpenStore(store: Store): () => void {
  const ref = new WeakRef(store)
  open.add(ref)
  collected.register(store, ref)
  return () => void open.delete(ref)
}

/**
 * Finds the store for a function that receives only a library's transaction.
 * @throws CONFIG_INVALID if no store is open, or the choice is ambiguous
 */
export function onlyStore(subject: string, dialect: DialectName, need: StoreNeed): Store {
  const [first, ...others] = [...open]
    .flatMap((ref) => ref.deref() ?? [])
    .filter((store) => store.dialect.name === dialect && !hasEndedPool(store))
  if (first !== undefined && others.every((other) => agree(first, other, need))) return first
  throw new HoldfastError('CONFIG_INVALID', {
    subject,
    problems: [
      first === undefined
        ? `this process has no open ${dialect} store; create one first`
        : 'this process has several stores; choose one with store.join(transaction, (tx) => …), and pass that tx',
    ],
  })
}

/** Applications often end the pool without closing its store. */
function hasEndedPool(store: Store): boolean {
  return (poolOfStore.get(store) as { ended?: boolean } | undefined)?.ended === true
}

function agree(a: Store, b: Store, need: StoreNeed): boolean {
  if (need === 'dialect') return true
  const tables = (store: Store) => compileSql(store.table('fence'), store.dialect).text
  const database = (store: Store) => poolOfStore.get(store) ?? store
  return tables(a) === tables(b) && (need === 'tables' || database(a) === database(b))
}
