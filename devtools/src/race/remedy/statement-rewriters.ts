import { accessesOf, type TableAccess } from '../../sql/accesses.ts'
import { hasKind } from '../../sql/analyze.ts'
import { EMPTY_CATALOG } from '../../sql/catalog.ts'
import { shapeOf } from '../../sql/format.ts'
import {
  type RowLockClause,
  withRowLocks,
  withSerializable,
  withVersionColumn,
  withVersionCondition,
} from '../../sql/rewrite.ts'
import type { QueryResult, StatementRewriter, TaskStatement } from '../postgres/statement-rewriter.ts'
import { isIdentifiedBy } from '../report/row-access.ts'
import type { Task } from '../scheduler/task.ts'

/** Adds a row lock to the given statements, whatever their values are. */
export class LockedReads implements StatementRewriter {
  changed = 0
  bypassed = false
  readonly #shapes: ReadonlySet<string>
  readonly #lock: RowLockClause

  constructor(texts: readonly string[], lock: RowLockClause) {
    this.#shapes = new Set(texts.map(shapeOf))
    this.#lock = lock
  }

  rewrite(_: Task, { text }: TaskStatement): string {
    if (!this.#shapes.has(shapeOf(text))) return text
    this.changed += 1
    return withRowLocks(text, this.#lock)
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
    const treated = withSerializable(text)
    if (hasKind({ text }, 'begin')) this.changed += 1
    return treated
  }

  answered(_: Task, __: TaskStatement, result: QueryResult): QueryResult {
    return result
  }
}

const VERSION = 'holdfast_race_version'

interface ReadRow {
  readonly table: string
  /** The values that the SELECT returned or filtered by. */
  readonly values: Readonly<Record<string, unknown>>
  readonly version: string
}

/**
 * Adds optimistic locking. An UPDATE fails if the row's version (`xmin`) has changed since the task's SELECT.
 *
 * The SELECT must be listed in `reads` and return one row. The UPDATE must identify the row by values that the
 * SELECT returned or filtered by, such as its id.
 */
export class CheckedVersions implements StatementRewriter {
  changed = 0
  bypassed = false
  readonly #reads: ReadonlySet<string>
  readonly #rows = new WeakMap<Task, ReadRow[]>()
  /** The UPDATE statements to which a version check was added. */
  readonly #checked = new Set<string>()

  constructor(reads: readonly string[]) {
    this.#reads = new Set(reads.map(shapeOf))
  }

  rewrite(task: Task, statement: TaskStatement): string {
    const { text } = statement
    if (this.#reads.has(shapeOf(text))) return withVersionColumn(text, VERSION)
    const access = mainAccessOf(statement)
    if (access?.kind !== 'update') return text
    const rows = this.#rows.get(task) ?? []
    const row = rows.findLast(
      ({ table, values }) =>
        table === access.table && (access.condition === undefined || isIdentifiedBy(access, values)),
    )
    if (row === undefined) return text
    // Check only the first UPDATE of the row, because that UPDATE changes the version itself.
    rows.splice(rows.indexOf(row), 1)
    const checked = withVersionCondition(text, row.version)
    if (checked === text) return text
    this.changed += 1
    this.#checked.add(checked)
    return checked
  }

  answered(task: Task, statement: TaskStatement, result: QueryResult): QueryResult {
    if (result.fields?.some(({ name }) => name === VERSION)) {
      const access = mainAccessOf(statement)
      const versions = result.rows.map((row) => takeVersion(row))
      const [row] = result.rows
      const known = this.#rows.get(task) ?? []
      this.#rows.set(task, known)
      if (access !== undefined && row !== undefined && versions.length === 1) {
        const returned = Array.isArray(row)
          ? row.map((value, at) => [result.fields[at]?.name, value])
          : Object.entries(row)
        const values = Object.fromEntries([...returned, ...access.keys])
        known.push({ table: access.table, values, version: String(versions[0]) })
      }
      return Object.assign(result, { fields: result.fields.filter(({ name }) => name !== VERSION) })
    }
    if (this.#checked.has(statement.text) && result.rowCount === 0) {
      const changed = Object.assign(new Error('the row has changed since it was read'), {
        code: '40001',
        name: 'error',
      })
      task.refusal = changed
      task.databaseError = changed
      throw changed
    }
    return result
  }
}

/** Returns the table access of the statement's outermost query. */
function mainAccessOf(statement: TaskStatement): TableAccess | undefined {
  return accessesOf(statement, EMPTY_CATALOG).at(-1)
}

function takeVersion(row: Record<string, unknown> | unknown[]): unknown {
  if (Array.isArray(row)) return row.pop()
  const version = row[VERSION]
  delete row[VERSION]
  return version
}
