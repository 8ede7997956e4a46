import {
  bareColumn,
  comparableText,
  comparedValues,
  conditionOf,
  forUpdate,
  withColumn,
  withCondition,
} from '../../sql/sql-text.ts'
import type { QueryResult, StatementRewriter, TaskStatement } from '../postgres/statement-rewriter.ts'
import { accessOf } from '../report/anomaly.ts'
import type { Task } from '../scheduler/task.ts'

/** Adds FOR UPDATE to the given SELECT statements. */
export class LockedReads implements StatementRewriter {
  changed = 0
  bypassed = false
  readonly #texts: ReadonlySet<string>

  constructor(texts: ReadonlySet<string>) {
    this.#texts = texts
  }

  rewrite(_: Task, { text }: TaskStatement): string {
    if (!this.#texts.has(text)) return text
    this.changed += 1
    return forUpdate(text)
  }

  answered(_: Task, __: TaskStatement, result: QueryResult): QueryResult {
    return result
  }
}

/** Makes every transaction SERIALIZABLE, regardless of the level that the task requested. */
export class SerializableTransactions implements StatementRewriter {
  changed = 0
  bypassed = false

  rewrite(_: Task, { text }: TaskStatement): string {
    const treated = serializable(text)
    if (treated !== text) this.changed += 1
    return treated
  }

  answered(_: Task, __: TaskStatement, result: QueryResult): QueryResult {
    return result
  }
}

const LEVEL = /\s*isolation\s+level\s+(serializable|repeatable\s+read|read\s+committed|read\s+uncommitted),?/i

/** Rewrites BEGIN or SET TRANSACTION to use SERIALIZABLE. Returns other statements unchanged. */
export function serializable(text: string): string {
  if (/^(begin|start\s+transaction)\b/i.test(text)) {
    return text
      .replace(LEVEL, '')
      .replace(/^(begin(\s+(work|transaction))?|start\s+transaction)/i, '$1 isolation level serializable')
  }
  return /^set\s+(local\s+)?transaction\b/i.test(text)
    ? text.replace(LEVEL, ' isolation level serializable')
    : text
}

const VERSION = 'holdfast_race_version'

interface ReadRow {
  readonly table: string
  readonly where: string
  readonly values: ReadonlyMap<string, string>
  readonly version: string
}

/**
 * Adds optimistic locking. An UPDATE fails if the row's version (`xmin`) has changed since the task's SELECT.
 *
 * The SELECT must be listed in `reads` and return one row. The UPDATE must repeat the WHERE condition of the
 * SELECT, or identify the row by a returned value such as its id.
 */
export class CheckedVersions implements StatementRewriter {
  changed = 0
  bypassed = false
  readonly #reads: ReadonlySet<string>
  readonly #rows = new WeakMap<Task, ReadRow[]>()

  constructor(reads: ReadonlySet<string>) {
    this.#reads = reads
  }

  rewrite(task: Task, { text, values }: TaskStatement): string {
    if (this.#reads.has(text)) return withColumn(text, `xmin::text as ${VERSION}`)
    const access = accessOf({ text, values, number: 0, task: task.name })
    if (access?.kind !== 'update') return text
    const named = comparedValues(text, conditionOf(text), values)
    const rows = this.#rows.get(task) ?? []
    const row = rows.findLast(
      (one) =>
        one.table === access.table &&
        (one.where === access.where ||
          (named !== undefined &&
            named.size > 0 &&
            [...named].every(([column, value]) => one.values.get(column) === value))),
    )
    // Check only the first UPDATE of the row, because that UPDATE changes the version itself.
    if (row !== undefined) rows.splice(rows.indexOf(row), 1)
    const checked = row === undefined ? undefined : withCondition(text, `xmin = '${row.version}'`)
    if (checked === undefined) return text
    this.changed += 1
    return checked
  }

  answered(task: Task, { text, values }: TaskStatement, result: QueryResult): QueryResult {
    if (result.fields?.some(({ name }) => name === VERSION)) {
      const access = accessOf({ text, values, number: 0, task: task.name })
      const versions = result.rows.map((row) => takeVersion(row))
      const [row] = result.rows
      const known = this.#rows.get(task) ?? []
      this.#rows.set(task, known)
      if (access !== undefined && row !== undefined && versions.length === 1) {
        const names = result.fields.map(({ name }) => bareColumn(name))
        const columns = Array.isArray(row) ? row : Object.values(row)
        const read = new Map(columns.map((value, at) => [names[at] ?? '', comparableText(value)]))
        known.push({ table: access.table, where: access.where, values: read, version: String(versions[0]) })
      }
      return Object.assign(result, { fields: result.fields.filter(({ name }) => name !== VERSION) })
    }
    if (/ xmin = '\d+'/.test(text) && result.rowCount === 0) {
      const changed = new Error('the row has changed since it was read')
      task.refusal = Object.assign(changed, { code: '40001', name: 'error' })
      throw changed
    }
    return result
  }
}

function takeVersion(row: Record<string, unknown> | unknown[]): unknown {
  if (Array.isArray(row)) return row.pop()
  const version = row[VERSION]
  delete row[VERSION]
  return version
}
