import { createRequire } from 'node:module'
import type { Engine } from '../store/engine/engine.ts'
import { ENGINE } from '../store/orm/call-in.ts'
import { postgres } from '../store/postgres/postgres-store.ts'
import { sqlite } from '../store/sqlite/sqlite-store.ts'
import type { OwnTransaction, Store } from '../store/store.ts'
import { assembleHoldfast, type Holdfast, type HoldfastOptions } from './holdfast.ts'

export function holdfast(
  url = 'sqlite:holdfast.db',
  options: HoldfastOptions = {},
): Holdfast<OwnTransaction> {
  const load = createRequire(import.meta.url)
  const engineOf = (store: Store) => (store as Store & { [ENGINE]: Engine })[ENGINE]
  if (/^postgres(ql)?:/.test(url)) {
    const pool = new (load('pg').Pool)({ connectionString: url })
    return assembleHoldfast(engineOf(postgres(pool)), options, () => pool.end())
  }
  const Database =
    (process.getBuiltinModule('node:sqlite') as { DatabaseSync: unknown } | undefined)?.DatabaseSync ??
    load('libsql')
  return assembleHoldfast(
    engineOf(sqlite({ open: () => new Database(url.slice('sqlite:'.length)) })),
    options,
  )
}
