/** Wraps PostgreSQL's own parser and scanner. Only the files in this folder use it. */
import { createRequire } from 'node:module'

/** A node of a parse tree. Most nodes are wrapped in an object whose only key is their type. */
// biome-ignore lint/suspicious/noExplicitAny: the tree has hundreds of node types, and is walked generically
export type SqlNode = Record<string, any>

export interface ParsedStatement {
  readonly tree: SqlNode
  readonly text: string
}

export interface Token {
  readonly kind: 'constant' | 'parameter' | 'comment' | 'other'
  readonly text: string
  /** The white space before the token. */
  readonly space: string
}

// The libraries are loaded on demand, so that a test that only imports `hunt.operation` does not pay for them.
const require = createRequire(import.meta.url)
let library: typeof import('libpg-query') | undefined

/** Compiles the parser. Await this once before you call any other function of this folder. */
export async function loadSqlParser(): Promise<void> {
  const loaded: typeof import('libpg-query') = require('libpg-query')
  await loaded.loadModule()
  library = loaded
}

/** Calls the parser. Returns undefined if it rejects the input. */
function attempt<T>(use: (parser: NonNullable<typeof library>) => T): T | undefined {
  if (library === undefined) throw new Error('loadSqlParser() has not finished')
  try {
    return use(library)
  } catch {
    return undefined
  }
}

/** Parses SQL without caching, so the caller may modify the trees. Returns undefined for a syntax error. */
export function parseSql(text: string): ParsedStatement[] | undefined {
  if (text.trim() === '') return []
  const bytes = Buffer.from(text)
  return attempt((parser) =>
    (parser.parseSync(text).stmts ?? []).map(({ stmt, stmt_location: start = 0, stmt_len: length }) => ({
      tree: stmt as SqlNode,
      text: bytes.toString('utf8', start, length ? start + length : undefined),
    })),
  )
}

/** Parses a CREATE FUNCTION or DO statement whose body is PL/pgSQL. */
export function parsePlPgSql(text: string): SqlNode | undefined {
  return attempt((parser) => parser.parsePlPgSQLSync(text))
}

/** Prints a statement or an expression on one line. */
export function printSql(tree: SqlNode): string {
  const { deparseSync }: typeof import('pgsql-deparser') = require('pgsql-deparser')
  return deparseSync(tree as never, { pretty: false })
}

/** Splits SQL into tokens. Text that the scanner rejects is one token. */
export function tokensOf(text: string): Token[] {
  const bytes = Buffer.from(text)
  const tokens = attempt((parser) => parser.scanSync(text).tokens)
  if (tokens === undefined) return [{ kind: 'other', text, space: '' }]
  return tokens.map(({ start, end, tokenName }, at) => ({
    kind: TOKEN_KINDS[tokenName] ?? 'other',
    text: bytes.toString('utf8', start, end),
    space: bytes.toString('utf8', tokens[at - 1]?.end ?? 0, start),
  }))
}

const TOKEN_KINDS: Readonly<Record<string, Token['kind']>> = {
  SCONST: 'constant',
  ICONST: 'constant',
  FCONST: 'constant',
  BCONST: 'constant',
  XCONST: 'constant',
  PARAM: 'parameter',
  SQL_COMMENT: 'comment',
  C_COMMENT: 'comment',
}

/** Calls `visit` for each nested object, parents first. If `visit` returns false, skips that object's children. */
export function walk(tree: unknown, visit: (type: string, node: SqlNode) => boolean | undefined): void {
  if (typeof tree !== 'object' || tree === null) return
  for (const [type, node] of Object.entries(tree))
    if (typeof node === 'object' && visit(type, node) !== false) walk(node, visit)
}

/** Returns all nodes of one type, at any depth. */
export function findNodes(tree: unknown, wanted: string): SqlNode[] {
  const found: SqlNode[] = []
  walk(tree, (type, node) => {
    if (type === wanted) found.push(node)
    return true
  })
  return found
}

/** Returns the type and the fields of a wrapped node. */
export function unwrap(tree: SqlNode): [type: string, node: SqlNode] {
  return Object.entries(tree)[0] as [string, SqlNode]
}

/** Returns the last part of a qualified name: `lower` for `pg_catalog.lower`. */
export function lastName(parts: readonly SqlNode[]): string {
  return parts.at(-1)?.String?.sval ?? '*'
}

/** Limits the cache, because an application that inlines values in its SQL can send any number of distinct strings. */
const MAX_CACHED_TEXTS = 5_000

export function cachedByText<T>(compute: (text: string) => T): (text: string) => T {
  const cache = new Map<string, T>()
  return (text) => {
    if (cache.has(text)) return cache.get(text) as T
    if (cache.size === MAX_CACHED_TEXTS) cache.clear()
    const value = compute(text)
    cache.set(text, value)
    return value
  }
}
