import { HoldfastError } from '../../core/errors/errors.ts'
import { type Check, checkArguments, isList, isText, show } from '../../core/validation/arguments.ts'

const IS_SQL: unique symbol = Symbol.for('holdfast.sql')

/**
 * An SQL statement or fragment. Text, values and names are stored separately, so that values are always sent
 * as parameters and each dialect can use its own placeholders and quotes.
 */
export class Sql {
  /** Set if the statement comes from a tagged template. Its compiled text can then be cached. */
  readonly template: Template | undefined
  #parts: readonly SqlPart[] | undefined

  constructor(from: readonly SqlPart[] | Template) {
    if (Array.isArray(from)) this.#parts = from
    else if (Array.isArray((from as Partial<Template> | undefined)?.strings)) this.template = from as Template
    else throw new HoldfastError('CONFIG_INVALID', { subject: 'sql', problems: [NOT_A_TEMPLATE] })
  }

  /**
   * Makes `instanceof` work across copies of this class. The command line and a CommonJS application load
   * different copies, but share a store.
   */
  static [Symbol.hasInstance](value: unknown): value is Sql {
    return (value as { readonly [IS_SQL]?: true } | null | undefined)?.[IS_SQL] === true
  }

  get [IS_SQL](): true {
    return true
  }

  get parts(): readonly SqlPart[] {
    this.#parts ??= partsOf(this.template as Template)
    return this.#parts
  }
}

interface Template {
  readonly strings: TemplateStringsArray
  readonly holes: readonly (SqlValue | Sql)[]
}

export type SqlPart =
  | { readonly kind: 'text'; readonly text: string }
  | { readonly kind: 'value'; readonly value: SqlValue }
  | { readonly kind: 'name'; readonly path: readonly string[] }

/** A statement parameter. Only PostgreSQL accepts arrays. */
export type SqlValue = string | number | bigint | boolean | null | Uint8Array | Date | readonly SqlValue[]

/**
 * Builds a statement. `${value}` becomes a parameter, `${sql.ident('t')}` becomes a quoted name, and a nested
 * `sql` fragment is inserted as SQL.
 * @example
 * ```ts
 * await tx.execute(sql`update ${sql.ident('account')} set balance = 0 where id = ${id}`)
 * ```
 */
export function sql(strings: TemplateStringsArray, ...holes: readonly (SqlValue | Sql)[]): Sql {
  return new Sql({ strings, holes })
}

const NOT_A_TEMPLATE = 'use it as a template tag: sql`select …`; for a constant string, use sql.raw(text)'

/** Flattens a template and its nested fragments into one list, without a copy for each level. */
function partsOf({ strings, holes }: Template, parts: SqlPart[] = []): SqlPart[] {
  const texts = textsOf(strings)
  for (let i = 0; i < texts.length; i++) {
    const text = texts[i]
    if (text !== undefined) parts.push(text)
    if (i >= holes.length) continue
    const hole = holes[i] as SqlValue | Sql
    if (hole instanceof Sql) append(hole, parts)
    else parts.push({ kind: 'value', value: hole })
  }
  return parts
}

function append(fragment: Sql, parts: SqlPart[]): void {
  if (fragment.template !== undefined) partsOf(fragment.template, parts)
  else for (const part of fragment.parts) parts.push(part)
}

/** Returns the literal parts of a template, cached per call site. Empty strings become undefined. */
function textsOf(strings: TemplateStringsArray): readonly (SqlPart | undefined)[] {
  let texts = templates.get(strings)
  if (texts === undefined) {
    texts = strings.map((text) => (text === '' ? undefined : { kind: 'text', text }))
    templates.set(strings, texts)
  }
  return texts
}

const templates = new WeakMap<TemplateStringsArray, readonly (SqlPart | undefined)[]>()

/** Quotes a name. Several arguments form a qualified name: `"schema"."table"`. */
sql.ident = (...path: readonly string[]): Sql => {
  if (path.length === 0 || !path.every((name) => typeof name === 'string'))
    checkArguments('sql.ident', isText('the name', path[0]), ...path.map((name) => isText('each name', name)))
  return new Sql([{ kind: 'name', path }])
}

/** Returns a comma-separated list of quoted column names. The result is cached per array. */
sql.names = (columns: readonly (string | { readonly name: string })[]): Sql => {
  checkArguments('sql.names', isList('columns', columns))
  let names = lists.get(columns)
  if (names === undefined) {
    names = sql.join(columns.map((column) => sql.ident(typeof column === 'string' ? column : column?.name)))
    lists.set(columns, names)
  }
  return names
}

const lists = new WeakMap<readonly unknown[], Sql>()

/** Inserts text without escaping. Use it only for constants, never for external input. */
sql.raw = (text: string): Sql => {
  checkArguments('sql.raw', isText('text', text))
  return new Sql([{ kind: 'text', text }])
}

sql.join = (fragments: readonly Sql[], separator = ', '): Sql => {
  checkArguments('sql.join', areFragments(fragments), isText('separator', separator))
  const between: SqlPart = { kind: 'text', text: separator }
  const parts: SqlPart[] = []
  fragments.forEach((fragment, i) => {
    if (i > 0) parts.push(between)
    append(fragment, parts)
  })
  return new Sql(parts)
}

function areFragments(fragments: unknown): Check {
  return (
    (Array.isArray(fragments) && fragments.every(isStatement)) ||
    `fragments must be an array of sql\`…\` templates, got ${show(fragments)}`
  )
}

/** Avoids `instanceof`, because the value may come from another copy of this package. */
function isStatement(value: unknown): value is Sql {
  return typeof value === 'object' && value !== null && 'template' in value && 'parts' in value
}

/** SQL text with placeholders, and the values for those placeholders. */
export interface CompiledSql {
  readonly text: string
  readonly values: readonly SqlValue[]
}

export function compileSql(statement: Sql, syntax: SqlSyntax): CompiledSql {
  if (!isStatement(statement))
    throw new HoldfastError('CONFIG_INVALID', {
      subject: 'the statement',
      problems: [`it must be a string, or made by sql\`…\`, got ${show(statement)}`],
    })
  const { parts, template } = statement
  const values: SqlValue[] = []
  for (const part of parts) if (part.kind === 'value') values.push(part.value)
  const isCached = template !== undefined && parts.length <= CACHED_PARTS_MAX
  return { text: isCached ? cachedText(syntax, template.strings, parts) : textOf(parts, syntax), values }
}

function textOf(parts: readonly SqlPart[], syntax: SqlSyntax): string {
  let text = ''
  let position = 0
  for (const part of parts) {
    if (part.kind === 'text') text += part.text
    else if (part.kind === 'name') text += part.path.map((n) => syntax.quoteName(n)).join('.')
    else text += syntax.placeholder(++position)
  }
  return text
}

/** How a dialect writes names and parameters. */
export interface SqlSyntax {
  quoteName(name: string): string
  placeholder(position: number): string
}

const CACHED_PARTS_MAX = 1_000
const TEXTS_PER_CALL_SITE = 16
const ANY_VALUE: SqlPart = { kind: 'value', value: null }

interface CachedText {
  readonly parts: readonly SqlPart[]
  readonly text: string
}

const textCache = new WeakMap<SqlSyntax, WeakMap<TemplateStringsArray, CachedText[]>>()

/**
 * Returns the same string for statements that differ only in their values. Later steps look a text up in several maps,
 * which is only cheap for a string whose hash is already known.
 */
function cachedText(syntax: SqlSyntax, callSite: TemplateStringsArray, parts: readonly SqlPart[]): string {
  const byCallSite = getOrCreate(textCache, syntax, newMap<TemplateStringsArray, CachedText[]>)
  const texts = getOrCreate(byCallSite, callSite, (): CachedText[] => [])
  const known = texts.find(
    (one) =>
      one.parts.length === parts.length && one.parts.every((part, i) => isAlike(part, parts[i] as SqlPart)),
  )
  if (known !== undefined) return known.text
  const text = textOf(parts, syntax)
  texts.unshift({ parts: parts.map((part) => (part.kind === 'value' ? ANY_VALUE : part)), text })
  if (texts.length > TEXTS_PER_CALL_SITE) texts.pop()
  return text
}

function isAlike(a: SqlPart, b: SqlPart): boolean {
  if (a === b) return true
  if (a.kind === 'text') return b.kind === 'text' && a.text === b.text
  if (a.kind === 'value') return b.kind === 'value'
  return b.kind === 'name' && a.path.length === b.path.length && a.path.every((name, i) => name === b.path[i])
}

function newMap<K extends WeakKey, V>(): WeakMap<K, V> {
  return new WeakMap()
}

function getOrCreate<K extends WeakKey, V>(map: WeakMap<K, V>, key: K, make: () => V): V {
  let entry = map.get(key)
  if (entry === undefined) {
    entry = make()
    map.set(key, entry)
  }
  return entry
}

/**
 * Quotes a text as an SQL string literal. Escapes `$` too, so that the text cannot end a surrounding
 * dollar-quoted block.
 */
export function literal(text: string): string {
  const quoted = text.replaceAll("'", "''")
  return /[\\$]/.test(text) ? `E'${quoted.replaceAll('\\', '\\\\').replaceAll('$', '\\x24')}'` : `'${quoted}'`
}
