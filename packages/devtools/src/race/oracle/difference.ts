/** Compares the outcome of a schedule with the most similar outcome of a serial order. */
import type { RunOutcome } from './outcome.ts'

/** Matches the placeholder name of a generated value, such as an id. */
const GENERATED = /#[0-9a-z]{12,}/g

/** One difference between two outcomes. The `instead` fields hold the values of the serial order. */
export type OutcomeChange =
  | {
      readonly kind: 'row'
      readonly table: string
      /** The id, key or name of the row; '' if it has none. */
      readonly row: string
      readonly columns: readonly {
        readonly column: string
        readonly is: unknown
        readonly instead: unknown
      }[]
    }
  | {
      readonly kind: 'surplus row' | 'missing row'
      readonly table: string
      readonly values: Readonly<Record<string, unknown>>
      readonly times: number
    }
  | {
      readonly kind: 'result'
      readonly task: string
      /** JSON of the returned value, or undefined if the task failed. */
      readonly value: string | undefined
      readonly error: string | undefined
      readonly insteadValue: string | undefined
      readonly insteadError: string | undefined
    }

export interface Difference {
  /** The serial order with the most similar outcome. */
  readonly order: readonly string[]
  /** The changed rows, followed by the changed results of tasks. */
  readonly changes: readonly OutcomeChange[]
  /** True if the rows or the failures differ, and not only the returned values. */
  readonly costly: boolean
  /** Groups similar findings by describing where they differ, as in `account: balance; returned`. */
  readonly kind: string
}

interface ComparedOutcomes {
  readonly outcome: RunOutcome
  readonly serial: readonly { readonly order: readonly string[]; readonly outcome: RunOutcome }[]
}

/** Returns the difference from the most similar serial order, or undefined if no serial order has run. */
export function differenceOf(
  tasks: readonly string[],
  { outcome, serial }: ComparedOutcomes,
): Difference | undefined {
  const all = serial.map(({ order, outcome: other }) => {
    const more = minus(outcome.rows, other.rows)
    const less = minus(other.rows, outcome.rows)
    const failures = tasks.filter(
      (_, i) => (outcome.errors[i] === undefined) !== (other.errors[i] === undefined),
    )
    const results = tasks.filter((_, i) => taskResultText(outcome, i) !== taskResultText(other, i))
    return { order, other, more, less, failures, results }
  })
  const [nearest] = all.sort(
    (a, b) =>
      a.more.length + a.less.length - b.more.length - b.less.length ||
      a.failures.length - b.failures.length ||
      a.results.length - b.results.length,
  )
  if (nearest === undefined) return undefined
  const { order, other, more, less, failures } = nearest
  const results = tasks.flatMap((task, i): OutcomeChange[] =>
    taskResultText(outcome, i) === taskResultText(other, i)
      ? []
      : [
          {
            kind: 'result',
            task,
            value: outcome.values[i],
            error: outcome.errors[i],
            insteadValue: other.values[i],
            insteadError: other.errors[i],
          },
        ],
  )
  const rows = rowChanges(more.map(parsed), less.map(parsed))
  const significant = rows.filter((change) => change.kind !== 'row' || change.columns.some(isRealChange))
  const changes = [...(significant.length > 0 ? significant : rows), ...results]
  return {
    order,
    changes,
    costly: more.length + less.length + failures.length > 0,
    kind: [...new Set(changes.map(kindOf))].sort().join('; '),
  }
}

function taskResultText({ values, errors }: RunOutcome, task: number): string {
  return errors[task] === undefined ? `returned ${values[task]}` : `failed ${errors[task]}`
}

function kindOf(change: OutcomeChange): string {
  switch (change.kind) {
    case 'row':
      return `${change.table}: ${change.columns.map(({ column }) => column).join()}`
    case 'result':
      // The task's name is omitted, because tasks that run the same code differ in the same way.
      return change.error === undefined ? 'returned' : 'failed'
    default:
      return `${change.kind} of ${change.table}`
  }
}

/** Subtracts the lines of `b` from the lines of `a`. Duplicates count: [x, x, y] minus [x] is [x, y]. */
function minus(a: string, b: string): string[] {
  const left = new Map<string, number>()
  for (const line of linesOf(b)) left.set(line, (left.get(line) ?? 0) + 1)
  return linesOf(a).filter((line) => {
    const count = left.get(line) ?? 0
    if (count > 0) left.set(line, count - 1)
    return count === 0
  })
}

function linesOf(rows: string): string[] {
  return rows.split('\n').filter((line) => line !== '')
}

interface Line {
  readonly table: string
  readonly values: Readonly<Record<string, unknown>>
}

function parsed(line: string): Line {
  const at = line.indexOf(' {')
  return { table: plainTable(line.slice(0, at)), values: JSON.parse(line.slice(at + 1)) }
}

/** Shortens `public.account` to `account`. */
function plainTable(name: string): string {
  return name.replace(/^public\./, '').replaceAll('"', '')
}

/** Lists the differences in rows. An extra row and a similar missing row count as one changed row. */
function rowChanges(more: readonly Line[], less: readonly Line[]): OutcomeChange[] {
  const left = [...less]
  const surplus: Line[] = []
  const changed = more.flatMap((line): OutcomeChange[] => {
    const [counterpart] = left
      .filter(({ table, values }) => table === line.table && isSameRow(line.values, values))
      .sort((a, b) => likeness(b, line) - likeness(a, line))
    if (counterpart === undefined) {
      surplus.push(line)
      return []
    }
    left.splice(left.indexOf(counterpart), 1)
    const columns = Object.keys(line.values)
      .filter((column) => !same(line.values[column], counterpart.values[column]))
      .map((column) => ({ column, is: line.values[column], instead: counterpart.values[column] }))
    // Ignore differences in the placeholders of generated values. A placeholder is computed from the whole
    // row, so it changes whenever another column changes.
    const significant = columns.filter(isRealChange)
    return [
      {
        kind: 'row',
        table: line.table,
        row: labelOf(line.values),
        columns: significant.length > 0 ? significant : columns,
      },
    ]
  })
  return [...changed, ...counted('surplus row', surplus), ...counted('missing row', left)]
}

/** True if both rows have the same id, key or name. Also true if row `a` has none of these columns. */
function isSameRow(a: Line['values'], b: Line['values']): boolean {
  const key = keyOf(a)
  return key === undefined || isAlike(a[key], b[key])
}

function isRealChange({ is, instead }: { readonly is: unknown; readonly instead: unknown }): boolean {
  return !isAlike(is, instead)
}

/** True if the values are equal, apart from their placeholders for generated values. */
function isAlike(a: unknown, b: unknown): boolean {
  const [one, other] = [a, b].map((value) => (JSON.stringify(value) ?? '').replace(GENERATED, '#'))
  return one === other
}

function likeness(a: Line, b: Line): number {
  return Object.keys(a.values).filter((column) => isAlike(a.values[column], b.values[column])).length
}

function same(a: unknown, b: unknown): boolean {
  return JSON.stringify(a) === JSON.stringify(b)
}

function keyOf(values: Line['values']): string | undefined {
  return ['id', 'key', 'name'].find((column) => values[column] !== undefined && values[column] !== null)
}

function labelOf(values: Line['values']): string {
  const key = keyOf(values)
  const label = key === undefined ? '' : String(values[key])
  return label.replace(GENERATED, '') === label ? label : ''
}

function counted(kind: 'surplus row' | 'missing row', lines: readonly Line[]): OutcomeChange[] {
  const counts = new Map<string, Line & { times: number }>()
  for (const line of lines) {
    const key = JSON.stringify([line.table, line.values])
    const known = counts.get(key)
    if (known === undefined) counts.set(key, { ...line, times: 1 })
    else known.times += 1
  }
  return [...counts.values()].map(({ table, values, times }) => ({ kind, table, values, times }))
}
