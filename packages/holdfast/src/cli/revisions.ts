import { HoldfastError } from '../core/errors/errors.ts'
import type { TableSet } from '../store/migrations/migration-runner.ts'
import { sql } from '../store/sql/sql.ts'
import type { Store } from '../store/store.ts'
import { missingTables, tableNamesOf } from './missing-tables.ts'

export interface Revision {
  readonly capability: string
  /** The revision in the database, or 0 if the tables were never installed. */
  readonly found: number
  /** The revision that this version of Holdfast expects. */
  readonly needed: number
  readonly state: 'current' | 'missing' | 'older' | 'newer' | 'unreadable'
}

/** Returns the installed and the expected revision of each part. */
export async function readRevisions(store: Store, sets: readonly TableSet[]): Promise<Revision[]> {
  const rows = await store
    .transaction(
      (tx) =>
        tx.query<{ capability: string; revision: number; readable_from: number }>(
          sql`select capability, revision, readable_from from ${store.table('revision')}`,
        ),
      { readOnly: true },
    )
    .catch((error: unknown) => {
      // The revision table does not exist, so this database was never migrated.
      if ((error as { code?: string }).code === 'SCHEMA_REVISION') return []
      throw error
    })
  const rowOf = new Map(rows.map((row) => [row.capability, row]))
  return sets.map(({ capability, migrations }) => {
    const row = rowOf.get(capability)
    const found = Number(row?.revision ?? 0)
    const needed = migrations.at(-1)?.revision ?? 0
    return { capability, found, needed, state: stateOf(found, needed, Number(row?.readable_from ?? 0)) }
  })
}

/**
 * Checks that this version can use the installed tables. Ignores parts that were never migrated, because an
 * application may use only some parts.
 * @throws SCHEMA_REVISION for the first part whose tables are too old or too new
 */
export async function checkInstalledRevisions(store: Store, sets: readonly TableSet[]): Promise<void> {
  for (const { capability, found, needed, state } of await readRevisions(store, sets)) {
    if (state === 'older' || state === 'unreadable')
      throw new HoldfastError('SCHEMA_REVISION', { capability: capability, found, needed })
  }
}

/** Tables that were installed but no longer exist, for example after an incomplete restore. */
export interface DroppedTables {
  readonly capability: string
  /** The table names, including the prefix. */
  readonly tables: readonly string[]
}

/** Finds tables that were installed but no longer exist. Skips table sets of an older or newer revision. */
export async function findDroppedTables(
  store: Store,
  sets: readonly TableSet[],
  revisions: readonly Revision[],
): Promise<DroppedTables[]> {
  const { name: dialect } = store.dialect
  // Tables of a newer revision may have other names.
  const migrated = new Set(revisions.filter((r) => r.state === 'current').map((r) => r.capability))
  const parts = sets
    .filter((set) => migrated.has(set.capability))
    .map((set) => ({ capability: set.capability, names: tableNamesOf(set, dialect) }))
  const missing = new Set(
    await missingTables(
      store,
      parts.flatMap((part) => part.names),
    ),
  )
  return parts
    .map(({ capability, names }) => ({
      capability,
      tables: names.map((name) => store.tableName(name)).filter((name) => missing.has(name)),
    }))
    .filter(({ tables }) => tables.length > 0)
}

export function describeDroppedTables({ capability, tables }: DroppedTables): string {
  return `${capability}: ${tables.join(', ')} ${tables.length === 1 ? 'is' : 'are'} missing, although this part was migrated`
}

/**
 * Compares the installed revision (`found`) with the expected revision (`needed`). Older code can use newer
 * tables if it expects revision `readableFrom` or later.
 */
export function stateOf(found: number, needed: number, readableFrom: number): Revision['state'] {
  if (!Number.isInteger(found)) return 'unreadable'
  if (found === 0) return 'missing'
  if (found < needed) return 'older'
  if (found === needed) return 'current'
  return readableFrom > needed ? 'unreadable' : 'newer'
}
