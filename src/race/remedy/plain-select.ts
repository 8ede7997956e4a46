/** Reading a statement far enough to change it, and saying why it cannot be. Text alone: comments and quotes are covered. */

/** The statement with what literals and comments hold covered, so that words are words and places stay the same. */
export function covered(text: string): string {
  return text.replace(/'(?:[^']|'')*'|--[^\n]*|\/\*[\s\S]*?\*\//g, (part) =>
    part.startsWith("'") ? `'${'x'.repeat(part.length - 2)}'` : ' '.repeat(part.length),
  )
}

const OBSTACLES: readonly (readonly [RegExp, string])[] = [
  [/^(?!\s*select\b)/i, 'it is no SELECT'],
  [/;\s*\S/, 'it is several statements'],
  [/\bselect\b[\s\S]*\bselect\b|\b(union|intersect|except)\b/i, 'it holds several SELECTs'],
  [
    /\b(count|sum|avg|min|max|array_agg|json_agg|jsonb_agg|string_agg|bool_or|bool_and)\s*\(/i,
    'it adds up rows',
  ],
  [/\b(group\s+by|having|distinct|over\s*\()/i, 'it adds up rows'],
  [/\bfor\s+(update|share|no\s+key\s+update|key\s+share)\b/i, 'it locks already'],
  [/\bjoin\b|\bfrom\b[^;]*?,[^;]*?(\bwhere\b|$)/i, 'it reads several tables'],
  [/^(?![\s\S]*\bfrom\b)/i, 'it reads no table'],
]

/** Why a SELECT is not one of the rows of a single table; undefined where it is. */
export function whyNotPlain(text: string): string | undefined {
  const bare = covered(text).replace(/\border\s+by\b[\s\S]*$/i, '')
  return OBSTACLES.find(([pattern]) => pattern.test(bare))?.[1]
}

/** The SELECT with FOR UPDATE; for one that is plain. */
export function forUpdate(text: string): string {
  return `${withoutEnd(text)} for update`
}

/** The SELECT with one more column, the last; for one that is plain. */
export function withColumn(text: string, column: string): string {
  const at = /\bfrom\b/i.exec(covered(text))?.index ?? text.length
  return `${text.slice(0, at).trimEnd()}, ${column} ${text.slice(at)}`
}

/** The UPDATE for rows that fulfil one condition more. Undefined for several statements. */
export function withCondition(text: string, condition: string): string | undefined {
  const bare = covered(text)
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

/**
 * The columns that a condition compares with a value each, all by `and`, in their order there; undefined where it does
 * anything else.
 */
export function comparedColumns(where: string): string[] | undefined {
  const parts = covered(where).split(/\band\b/i)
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
 * Returns the unique index that enforces a check such as `lower(email) = $1 and deleted_at is null`, or undefined if the condition
 * has another form.
 */
export function checkedKey(condition: string): { columns: string[]; where?: string } | undefined {
  const columns: string[] = []
  const nulls = new Set<string>()
  for (const part of covered(condition).split(/\band\b/i)) {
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
 * The columns that a condition compares with one value each, with these values as texts. `text` is the whole statement. Undefined
 * if the condition does anything else.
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

/** The values that an INSERT gives its columns, as texts. Empty for an insert in another form. */
export function insertedValues(text: string, values: readonly unknown[]): ReadonlyMap<string, string> {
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

/** A value of a row or of a parameter, so that both can be compared. */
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

export interface InsertTarget {
  /** As it is written there. */
  readonly table: string
  /** Without quotes, in lower case; undefined where the statement does not name them. */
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

/** A statement with its parameters and its answer. */
interface Answered {
  readonly text: string
  readonly values: readonly unknown[]
  readonly result?: { readonly rows?: readonly unknown[] } | undefined
}

/** The column that gets the next number, as `max(number) + 1` or `count(*) + 1` computes it. */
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

/** What stands behind WHERE. */
export function conditionOf(text: string): string {
  const condition = /\bwhere\b([\s\S]*)$/i.exec(text)?.[1] ?? ''
  return condition
    .replace(
      /\bfor\s+(update|share|no key update|key share)\b[\s\S]*$|\breturning\b[\s\S]*$|\blimit\b[\s\S]*$/i,
      '',
    )
    .trim()
}
