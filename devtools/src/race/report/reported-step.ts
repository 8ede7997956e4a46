import { accessesOf, isWrite } from '../../sql/accesses.ts'
import type { SqlCatalog } from '../../sql/catalog.ts'
import { abbreviated, withValues } from '../../sql/format.ts'
import { toPlainValue } from '../oracle/plain-value.ts'
import type { Step } from '../scheduler/task.ts'
import type { ReportedStep } from './report.ts'
import type { SourceLocation } from './source-location.ts'
import { valueText } from './value-text.ts'

/** Adds the details that a report shows to a step, so that rendering needs neither the parser nor the database. */
export function reportedStep(
  { callStack, ...step }: Step,
  location: SourceLocation | undefined,
  catalog: SqlCatalog,
): ReportedStep {
  const values = step.values.map(reportableValue)
  const isSql = step.kind === 'statement'
  const statements = [...(step.with?.ahead ?? []), step]
  const accesses = isSql ? accessesOf(step, catalog) : []
  const tables = (writes: boolean): string[] => [
    ...new Set(accesses.flatMap((access) => (isWrite(access) === writes ? access.table : []))),
  ]
  const texts = statements.map((one) => withValues(one.text, one.values.map(reportableValue).map(valueText)))
  const parts = [step.with?.before, ...texts, step.with?.after]
  const sql = parts.filter((part) => part !== undefined).join('; ')
  return {
    ...step,
    values,
    sql,
    shortSql: isSql ? abbreviated(sql) : sql,
    reads: tables(false),
    writes: tables(true),
    location,
  }
}

/** Converts a parameter for the report. Drivers accept objects that JSON cannot represent. */
export function reportableValue(value: unknown): unknown {
  return typeof value === 'object' ? toPlainValue(value) : value
}
