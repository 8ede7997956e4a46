import { analyze, type Statement } from './analyze.ts'
import type { SqlCatalog } from './catalog.ts'

const HAS_EFFECT = /^(pg_(try_)?advisory_(?!unlock_all)\w+|nextval|setval)$/

/**
 * True for housekeeping SQL that drivers and pools send at unpredictable times: pings, settings and type lookups.
 * Such SQL uses none of the application's tables or functions, and takes no locks.
 */
export function isChatter(text: string, catalog: SqlCatalog): boolean {
  const isNeutral = ({ kind, tree, references, functions }: Statement): boolean =>
    kind === 'session'
      ? tree.LockStmt === undefined
      : tree.SelectStmt !== undefined &&
        references.every(({ schema, table }) => schema === 'information_schema' || table.startsWith('pg_')) &&
        !functions.some((name) => HAS_EFFECT.test(name) || catalog.functions.some((one) => one.name === name))
  return analyze(text).every(isNeutral)
}
