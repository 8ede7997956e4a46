/** Inspects and rewrites simple SQL statements with regular expressions. This is not a full SQL parser. */

/** Masks string literals and comments, so that patterns do not match inside them. Offsets stay the same. */
export function maskLiterals(text: string): string {
  return text.replace(/'(?:[^']|'')*'|--[^\n]*|\/\*[\s\S]*?\*\//g, (part) =>
    part.startsWith("'") ? `'${'x'.repeat(part.length - 2)}'` : ' '.repeat(part.length),
  )
}

const OBSTACLES: readonly (readonly [RegExp, string])[] = [
  [/^(?!\s*select\b)/i, 'it is not a SELECT'],
  [/;\s*\S/, 'it contains several statements'],
  [/\bselect\b[\s\S]*\bselect\b|\b(union|intersect|except)\b/i, 'it contains several SELECTs'],
  [
    /\b(count|sum|avg|min|max|array_agg|json_agg|jsonb_agg|string_agg|bool_or|bool_and)\s*\(/i,
    'it aggregates rows',
  ],
  [/\b(group\s+by|having|distinct|over\s*\()/i, 'it aggregates rows'],
  [/\bfor\s+(update|share|no\s+key\s+update|key\s+share)\b/i, 'it already locks its rows'],
  [/\bjoin\b|\bfrom\b[^;]*?,[^;]*?(\bwhere\b|$)/i, 'it reads several tables'],
  [/^(?![\s\S]*\bfrom\b)/i, 'it does not read a table'],
]

/** Explains why a statement is not a plain SELECT from one table. Returns undefined for a plain SELECT. */
export function whyNotPlain(text: string): string | undefined {
  const bare = maskLiterals(text).replace(/\border\s+by\b[\s\S]*$/i, '')
  return OBSTACLES.find(([pattern]) => pattern.test(bare))?.[1]
}

/** Appends FOR UPDATE to a plain SELECT. */
export function forUpdate(text: string): string {
  return `${withoutEnd(text)} for update`
}

/** Appends a column to the select list of a plain SELECT. */
export function withColumn(text: string, column: string): string {
  const at = /\bfrom\b/i.exec(maskLiterals(text))?.index ?? text.length
  return `${text.slice(0, at).trimEnd()}, ${column} ${text.slice(at)}`
}

/** Adds a condition to the WHERE clause of an UPDATE. Returns undefined for multi-statement SQL. */
export function withCondition(text: string, condition: string): string | undefined {
  const bare = maskLiterals(text)
  if (/;\s*\S/.test(bare)) return undefined
  const where = /\bwhere\b/i.exec(bare)
  const begin = where === null ? 0 : where.index + where[0].length
  const end = begin + (/\s*(\breturning\b|;?\s*$)/i.exec(bare.slice(begin))?.index ?? 0)
  const [before, rest] = [text.slice(0, begin), text.slice(end)]
  return where === null
    ? `${text.slice(0, end)} where ${condition}${rest}`
    : `${before} (${text.slice(begin, end).trim()}) and ${condition}${rest}`
}

const VALUE = String.raw`(?:\$\d+|\?\d*|[:@$][a-z_]\w*|'(?:[^']|'')*'|-?\d+(?:\.\d+)?|true|false)(?:::\w+)?`
const COLUMN_EQUALS = new RegExp(
  String.raw`^[\s(]*(?:(?:"[^"]+"|\w+)\.)?("[^"]+"|[a-z_]\w*)\s*=\s*${VALUE}[\s)]*$`,
  'i',
)

/** Returns the columns of a condition like `a = $1 and b = 2`, or undefined if it has another form. */
export function comparedColumns(where: string): string[] | undefined {
  const parts = maskLiterals(where).split(/\band\b/i)
  const columns = parts.flatMap((part) => COLUMN_EQUALS.exec(part)?.[1] ?? [])
  return columns.length === parts.length ? columns : undefined
}

const COLUMN = String.raw`(?:(?:"[^"]+"|\w+)\.)?("[^"]+"|[a-z_]\w*)`
const FOLDED_EQUALS = new RegExp(
  String.raw`^[\s(]*(lower|upper)\s*\(\s*${COLUMN}\s*\)\s*=\s*(?:\1\s*\(\s*)?${VALUE}[\s)]*$`,
  'i',
)
const IS_NULL = new RegExp(String.raw`^[\s(]*${COLUMN}\s+is\s+null[\s)]*$`, 'i')

/**
 * Derives a unique index from a condition like `lower(email) = $1 and deleted_at is null`. Returns undefined
 * if the condition has another form.
 */
export function checkedKey(condition: string): { columns: string[]; where?: string } | undefined {
  const columns: string[] = []
  const nulls = new Set<string>()
  for (const part of maskLiterals(condition).split(/\band\b/i)) {
    const [equal, folded, isNull] = [COLUMN_EQUALS, FOLDED_EQUALS, IS_NULL].map((form) => form.exec(part))
    if (equal) columns.push(equal[1] as string)
    else if (folded) columns.push(`${folded[1]}(${folded[2]})`)
    else if (isNull) nulls.add(`${isNull[1]} is null`)
    else return undefined
  }
  if (columns.length === 0) return undefined
  return nulls.size === 0 ? { columns } : { columns, where: [...nulls].join(' and ') }
}

/**
 * Returns the columns and values of a condition like `a = $1 and b = 2`, or undefined if it has another form.
 * `text` is the whole statement.
 */
export function comparedValues(
  text: string,
  condition: string,
  values: readonly unknown[],
): ReadonlyMap<string, string> | undefined {
  const columns = comparedColumns(condition)
  if (columns === undefined) return undefined
  const found = new Map<string, string>()
  for (const [at, part] of condition.split(/\band\b/i).entries()) {
    const written = /=\s*([\s\S]*?)[\s)]*$/.exec(part)?.[1] ?? ''
    found.set(bareColumn(columns[at] as string), writtenValue(written, values))
  }
  return text === '' ? undefined : found
}

/** Returns the columns and values of an `INSERT … (columns) VALUES (…)`. The map is empty for other forms. */
function insertedValues(text: string, values: readonly unknown[]): ReadonlyMap<string, string> {
  const given = /\bvalues\s*\(([^()]*)\)/i.exec(text)?.[1]?.split(',') ?? []
  const columns = insertTarget(text)?.columns ?? []
  return new Map(
    columns.flatMap((column, at) =>
      given[at] === undefined ? [] : [[column, writtenValue(given[at], values)]],
    ),
  )
}

function writtenValue(written: string, values: readonly unknown[]): string {
  const text = written.trim().replace(/::\w+$/, '')
  const parameter = /^\$(\d+)$/.exec(text)?.[1]
  if (parameter !== undefined) return comparableText(values[Number(parameter) - 1])
  return text.replace(/^'([\s\S]*)'$/, (_, inner: string) => inner.replaceAll("''", "'"))
}

/** Converts a column value or a parameter to a string, so that the two can be compared. */
export function comparableText(value: unknown): string {
  return value instanceof Date ? value.toISOString() : String(value)
}

export function bareColumn(column: string): string {
  return column.replaceAll('"', '').toLowerCase()
}

const NAME = String.raw`(?:"[^"]+"|[\w$]+)`
const INSERT = new RegExp(
  String.raw`\binsert\s+into\s+(${NAME}(?:\.${NAME})?)\s*(?:as\s+\w+\s*)?(?:\(([^)]*)\))?`,
  'i',
)

interface InsertTarget {
  /** The table name as written in the statement. */
  readonly table: string
  /** The unquoted lowercase column names, or undefined if the statement has no column list. */
  readonly columns: readonly string[] | undefined
}

export function insertTarget(text: string): InsertTarget | undefined {
  const found = INSERT.exec(text)
  if (found === null) return undefined
  const columns = found[2]?.split(',').map((column) => column.trim().replaceAll('"', '').toLowerCase())
  return { table: found[1] as string, columns }
}

function withoutEnd(text: string): string {
  return text.replace(/;?\s*$/, '')
}

interface Answered {
  readonly text: string
  readonly values: readonly unknown[]
  readonly result?: { readonly rows?: readonly unknown[] } | undefined
}

/** Detects manual numbering, such as reading `max(n)` and inserting that value plus 1. Returns the column. */
export function numberedColumn(read: Answered, insert: Answered): string | undefined {
  if (!/\b(max|count)\s*\(/i.test(read.text)) return undefined
  const [row = {}] = (read.result?.rows ?? []) as Record<string, unknown>[]
  const next = Object.values(row).flatMap((value) => [Number(value ?? 0), Number(value ?? 0) + 1])
  const compared = comparedColumns(conditionOf(read.text))?.map(bareColumn) ?? []
  for (const [column, value] of insertedValues(insert.text, insert.values))
    if (!compared.includes(column) && value !== '' && Number(value) > 0 && next.includes(Number(value)))
      return column
  return undefined
}

/** Returns the WHERE condition of a statement. */
export function conditionOf(text: string): string {
  const condition = /\bwhere\b([\s\S]*)$/i.exec(text)?.[1] ?? ''
  return condition
    .replace(
      /\bfor\s+(update|share|no key update|key share)\b[\s\S]*$|\breturning\b[\s\S]*$|\blimit\b[\s\S]*$/i,
      '',
    )
    .trim()
}
