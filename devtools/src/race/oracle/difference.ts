/** Compares the outcome of a schedule with the most similar outcome of a serial order. */
import { byHarm, type Harm, statusClassOf } from './harm.ts'
import type { RunOutcome } from './outcome.ts'

/** Matches the placeholder name of a generated value, such as an id. */
export const GENERATED = /#[0-9a-z]{12,}/g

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
      /** The parts of a returned object that differ. */
      readonly fields: readonly FieldChange[]
    }

export interface FieldChange {
  /** For example `body.items[0].price`. It is '' for the whole value. */
  readonly path: string
  readonly is: unknown
  readonly instead: unknown
}

export interface Difference {
  /** The serial order with the most similar outcome. */
  readonly order: readonly string[]
  /** The changed rows, followed by the changed results of tasks. */
  readonly changes: readonly OutcomeChange[]
  /**
   * The values that differ from this serial order but match another one, and so may be correct. Each entry is a key
   * from `valuesOf`.
   */
  readonly fitting?: readonly string[]
  /** The harm of the worst change. */
  readonly harm: Harm
  /** Groups similar findings by describing where they differ, as in `account: balance; returned`. */
  readonly kind: string
}

export interface OrderOutcome {
  readonly order: readonly string[]
  readonly outcome: RunOutcome
}

interface ComparedOutcomes {
  readonly outcome: RunOutcome
  readonly serial: readonly OrderOutcome[]
  /**
   * The outcomes to expect if the rejected tasks had never run, such as a task that got a serialization failure. We
   * compare with one of these only if that gives a less harmful difference than any order in `serial`.
   */
  readonly partial?: readonly OrderOutcome[]
  /** Columns and fields (see `placesOf`) that are not compared, because they vary even between serial runs. */
  readonly unstable?: ReadonlySet<string>
  /** The task that sent the last write. */
  readonly lastWriter?: string | undefined
}

/**
 * Compares the outcome with each serial order, and returns the least harmful difference. In a tie, the smaller
 * difference wins. Returns undefined if no serial order has run.
 */
export function differenceOf(
  tasks: readonly string[],
  { outcome, serial, partial = [], unstable = new Set(), lastWriter }: ComparedOutcomes,
): Difference | undefined {
  const all = [...serial, ...partial].map(({ order, outcome: other }, at) => {
    const more = minus(outcome.rows, other.rows)
    const less = minus(other.rows, outcome.rows)
    const stable = (change: OutcomeChange): OutcomeChange[] => withoutPlaces(change, unstable)
    const rows = rowChanges(more.map(parsed), less.map(parsed)).flatMap(stable)
    const significant = rows.filter((change) => harmOf(change) === 'rows')
    const results = tasks.flatMap((task, index) => resultChange(task, index, outcome, other)).flatMap(stable)
    const changes = [...(significant.length > 0 ? significant : rows), ...results]
    const [harm = 'body'] = changes.map(harmOf).sort(byHarm)
    const distance = [
      Number(at >= serial.length),
      rows.length === 0 ? 0 : more.length + less.length,
      results.filter((change) => harmOf(change) === 'status').length,
      results.length,
    ]
    return { order, changes, harm, distance }
  })
  const [nearest] = all.sort(
    (a, b) =>
      Number(a.changes.length > 0) - Number(b.changes.length > 0) ||
      byHarm(b.harm, a.harm) ||
      (a.distance.map((one, at) => one - (b.distance[at] as number)).find(Boolean) ?? 0),
  )
  if (nearest === undefined) return undefined
  const complete = all.filter(({ distance: [isPartial] }) => isPartial === 0)
  const described = ({ order, changes, harm }: (typeof all)[number]): Difference => {
    const fitting = changes.flatMap((change) =>
      valuesOf(change).filter((value) => complete.some((other) => produces(other.changes, change, value))),
    )
    const kind = [...new Set(changes.map(kindOf))].sort().join('; ')
    return { order, changes, harm, kind, ...(fitting.length > 0 && { fitting }) }
  }
  const difference = described(nearest)
  // Each value may be correct in some serial order, while no order produces them all. Which value then looks wrong
  // depends on the order that we compare with. We pick an order that ends with the task that wrote last. That task's
  // overwrites are expected in this order, so the differences that remain are the stale values.
  const natural = complete.find(({ order, harm }) => order.at(-1) === lastWriter && harm === nearest.harm)
  if (natural === undefined || !isOnlyCombination(difference)) return difference
  // Keep the original `kind`, so that schedules with the same outcome form one finding, whichever task wrote last.
  return { ...described(natural), kind: difference.kind }
}

/** Returns a key for each changed column, one key for an extra or missing row, and no key for a task's result. */
function valuesOf(change: OutcomeChange): string[] {
  if (change.kind === 'result') return []
  return change.kind === 'row'
    ? change.columns.map(({ column }) => JSON.stringify([change.table, change.row, column]))
    : [JSON.stringify([change.table])]
}

/**
 * True if a given serial order produces the same value as the schedule under test. `value` identifies the column or
 * row to check, and comes from `valuesOf(change)`.
 * @param differing all differences between the schedule's outcome and that serial order
 */
function produces(differing: readonly OutcomeChange[], change: OutcomeChange, value: string): boolean {
  return !differing.some(
    (other) =>
      other.kind !== 'result' &&
      change.kind !== 'result' &&
      other.table === change.table &&
      (other.kind !== 'row' || change.kind !== 'row' || valuesOf(other).includes(value)),
  )
}

function withoutFitting({ changes, fitting = [] }: Difference): OutcomeChange[] {
  return changes.flatMap((change): OutcomeChange[] => {
    const isKept = valuesOf(change).map((value) => !fitting.includes(value))
    if (isKept.length > 0 && !isKept.includes(true)) return []
    return [
      change.kind === 'row' ? { ...change, columns: change.columns.filter((_, at) => isKept[at]) } : change,
    ]
  })
}

/**
 * True if each stored value matches some serial order, but no single order produces all of them together. Timestamps
 * that depend on the current time are ignored.
 */
export function isOnlyCombination(difference: Difference): boolean {
  const isWrong = (change: OutcomeChange) =>
    harmOf(change) === 'rows' &&
    (change.kind !== 'row' || change.columns.some(({ is }) => !String(is).startsWith('<now')))
  return (
    difference.harm === 'rows' &&
    difference.fitting !== undefined &&
    !withoutFitting(difference).some(isWrong)
  )
}

/**
 * Returns the changes that are worth reporting. A stored value that no serial order produces is certainly wrong. If
 * there is such a value, we omit the values that some serial order does produce, because they may be correct.
 */
export function tellingChanges(difference: Difference): readonly OutcomeChange[] {
  return difference.harm !== 'rows' || isOnlyCombination(difference)
    ? difference.changes
    : withoutFitting(difference)
}

export function harmOf(change: OutcomeChange): Harm {
  if (change.kind === 'row') return change.columns.some(isRealChange) ? 'rows' : 'body'
  if (change.kind !== 'result') return 'rows'
  const classOf = (value: string | undefined, error: string | undefined): string =>
    error === undefined ? statusClassOf(fromJson(value)).replace(GENERATED, '#') : 'failure'
  return classOf(change.value, change.error) === classOf(change.insteadValue, change.insteadError)
    ? 'body'
    : 'status'
}

/**
 * Returns a fingerprint of a difference, which is used to check that a replay goes wrong in the same way. It covers
 * only the most harmful changes: where they are, and their values.
 */
export function signatureOf({ changes, harm }: Difference): string {
  const worst = changes.filter((change) => harmOf(change) === harm)
  const texts = worst.map((change) => {
    // Compare extra rows by table only. They occur in no serial run, so we do not know which of their values are
    // random.
    if (change.kind === 'surplus row') return `${change.kind} of ${change.table}`
    const text = JSON.stringify(change.kind === 'result' ? resultEvidence(change, harm) : rowEvidence(change))
    // Mask offsets such as `<now - 3 s>`, because the offset of a fixed timestamp changes with each replay.
    return text
      .replace(GENERATED, '#')
      .replace(change.kind === 'row' ? /<now [^<>]* s>/g : /<now[^<>]*>/g, '<time>')
  })
  return texts.sort().join('\n')
}

/** Matches a word that may be random, such as the suffix of a slug. */
const RANDOM_WORD = /\b((?=\w*\d)\w{6,}|[a-f]{6,})\b/g

/**
 * Masks random-looking words in a changed row, so that every replay gets the same signature.
 *
 * We normally learn from the serial runs which words are random, but some code runs only during a race. For example,
 * it may rename a duplicate slug to `post-3f9a1c`.
 */
function rowEvidence(change: Exclude<OutcomeChange, ResultChange>): unknown {
  if (change.kind !== 'row') return change
  const isText = (value: unknown): value is string =>
    typeof value === 'string' && !/^[\d\s.:+TZ-]*$|^[#<]/.test(value)
  const columns = change.columns.map((one) =>
    isText(one.is) ? { ...one, is: one.is.replace(RANDOM_WORD, '…') } : one,
  )
  return { ...change, columns }
}

function resultEvidence({ task, fields, error, insteadError }: ResultChange, harm: Harm): unknown {
  if (harm === 'body') return [task, fields, error, insteadError]
  return [task, fields.filter(({ path }) => path.startsWith('status')), error === undefined]
}

type ResultChange = Extract<OutcomeChange, { kind: 'result' }>

function resultChange(task: string, index: number, outcome: RunOutcome, other: RunOutcome): ResultChange[] {
  if (taskResultText(outcome, index) === taskResultText(other, index)) return []
  const value = outcome.values[index]
  const insteadValue = other.values[index]
  const error = outcome.errors[index]
  const insteadError = other.errors[index]
  const fields =
    (error ?? insteadError) === undefined ? fieldChanges(fromJson(value), fromJson(insteadValue)) : []
  return [{ kind: 'result', task, value, error, insteadValue, insteadError, fields }]
}

function fromJson(json: string | undefined): unknown {
  return json === undefined || json === 'undefined' ? undefined : JSON.parse(json)
}

/** Lists the leaves in which two values differ. Omits differences between generated values if there are others. */
export function fieldChanges(is: unknown, instead: unknown, path = ''): FieldChange[] {
  if (same(is, instead)) return []
  const isTree = (value: unknown): value is Record<string, unknown> =>
    typeof value === 'object' && value !== null
  if (!isTree(is) || !isTree(instead) || Array.isArray(is) !== Array.isArray(instead))
    return [{ path, is, instead }]
  if (Array.isArray(is) && is.length !== instead.length)
    return [{ path: path === '' ? 'length' : `${path}.length`, is: is.length, instead: instead.length }]
  const all = [...new Set([...Object.keys(is), ...Object.keys(instead)])].flatMap((name) => {
    const inner = Array.isArray(is) ? `${path}[${name}]` : path === '' ? name : `${path}.${name}`
    return fieldChanges(is[name], instead[name], inner)
  })
  if (all.length === 0) return [{ path, is, instead }] // only the order of the fields differs
  return all.some(isRealChange) ? all.filter(isRealChange) : all
}

/** Returns the names of the changed columns and fields. They omit the task, because tasks often run the same code. */
export function placesOf(change: OutcomeChange): string[] {
  if (change.kind === 'row') return change.columns.map(({ column }) => `${change.table}: ${column}`)
  if (change.kind !== 'result') return [`rows of ${change.table}`]
  return change.fields.length === 0
    ? ['failure']
    : change.fields.map(({ path }) => `result: ${path.replace(/\[\d+]/g, '[]')}`)
}

function withoutPlaces(change: OutcomeChange, ignored: ReadonlySet<string>): OutcomeChange[] {
  const isKept = placesOf(change).map((place) => !ignored.has(place))
  if (!isKept.includes(true)) return []
  if (change.kind === 'row') return [{ ...change, columns: change.columns.filter((_, at) => isKept[at]) }]
  return [
    change.kind === 'result' ? { ...change, fields: change.fields.filter((_, at) => isKept[at]) } : change,
  ]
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
      if (change.error !== undefined) return 'failed'
      return harmOf(change) === 'status' ? 'status' : 'returned'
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
