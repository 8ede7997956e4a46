/** Compares and groups recorded calls. Pure. */
import type { StepStatement } from '../../race/scheduler/task.ts'
import { ANY_TABLE, accessesOf, isWrite } from '../../sql/accesses.ts'
import { statementsOf } from '../../sql/analyze.ts'
import type { SqlCatalog } from '../../sql/catalog.ts'
import { shapeOf } from '../../sql/format.ts'
import { digest, type RecordedCall } from '../model.ts'

/**
 * Returns the call's distinct statements, without their values. Omits savepoints, whose names vary, and plain BEGIN,
 * COMMIT and ROLLBACK.
 */
export function shapesOf({ statements }: { readonly statements: readonly StepStatement[] }): string[] {
  const isControl = (one: StepStatement) =>
    statementsOf(one).every(
      ({ kind, savepoint, isolation }) =>
        savepoint !== undefined || (!isolation && ['begin', 'commit', 'rollback'].includes(kind)),
    )
  return [...new Set(statements.flatMap((one) => (isControl(one) ? [] : shapeOf(one.text))))]
}

/** Returns a hash that is equal for calls that send the same SQL, whatever their URLs and values. */
export function kindOf(call: RecordedCall): string {
  return digest(shapesOf(call))
}

/** Returns a digest that is equal for calls that took the same path through the code. */
export function pathOf(call: RecordedCall): string {
  return digest([call.status, kindOf(call)])
}

export function writtenTables(statements: readonly StepStatement[], catalog: SqlCatalog): string[] {
  const writes = statements.flatMap((statement) => accessesOf(statement, catalog)).filter(isWrite)
  return [...new Set(writes.map(({ table }) => table))].filter((table) => table !== ANY_TABLE)
}

/**
 * Picks items round-robin: the first of each kind, then the second of each kind, and so on, up to `limit` items. Every
 * kind gets at least one item, even if that exceeds `limit`.
 */
export function varied<T>(items: readonly T[], kindOf: (item: T) => string, limit: number): T[] {
  return [...grouped(items, kindOf).values()]
    .flatMap((all) => all.map((item, round) => ({ item, round })))
    .sort((a, b) => a.round - b.round)
    .filter(({ round }, at) => round === 0 || at < limit)
    .map(({ item }) => item)
}

export function grouped<T>(items: readonly T[], keyOf: (item: T) => string): Map<string, T[]> {
  const groups = new Map<string, T[]>()
  for (const item of items) {
    const key = keyOf(item)
    if (groups.get(key)?.push(item) === undefined) groups.set(key, [item])
  }
  return groups
}
