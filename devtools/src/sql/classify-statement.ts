import { analyze, type Statement } from './analyze.ts'
import { cachedByText, findNodes, lastName } from './parser.ts'
import type { Relation, Relations } from './relations.ts'

/**
 * The effect of a statement on other tasks, inferred from its SQL text and the catalog.
 * - `opaque`: this statement and all later statements on its connection cannot be analyzed.
 * - `global`: it may affect any other statement, so the whole schedule cannot be analyzed.
 */
export type StatementEffect =
  | { readonly kind: 'begin' | 'end' | 'nothing' | 'opaque' | 'global' }
  | { readonly kind: 'access'; readonly reads: readonly string[]; readonly locks: readonly string[] }

/** Functions that have no side effects and do not read tables or the clock. */
export const PURE_FUNCTIONS: readonly string[] =
  `abs array_agg avg bool_and bool_or btrim ceil ceiling concat concat_ws count div every floor gen_random_uuid
   json_agg json_build_array json_build_object jsonb_agg jsonb_build_array jsonb_build_object jsonb_set left length lower
   lpad ltrim max md5 min mod rank replace right round row_number row_to_json rpad rtrim sign split_part sqrt string_agg
   strpos substr sum to_json to_jsonb trunc unnest upper`.split(/\s+/)

/** Functions and system columns whose values reveal the order of transactions or writes. */
const REVEALS_ORDER: ReadonlySet<string> = new Set(
  'clock_timestamp cmax cmin ctid now statement_timestamp timeofday transaction_timestamp txid_current xmax xmin'.split(
    ' ',
  ),
)

/** Matches the strings that PostgreSQL interprets relative to the current time. */
const CLOCK_VALUE = /^\s*(now|today|tomorrow|yesterday)\s*$/i

/** Classifies a statement. Unrecognized statements are `opaque` or `global`. */
export function classifyStatement(
  text: string,
  values: readonly unknown[],
  relations: Relations,
): StatementEffect {
  const [statement, ...others] = analyze(text)
  if (statement === undefined) return { kind: 'nothing' }
  if (others.length > 0 || readsClock(text) || values.some(isClockValue)) return { kind: 'global' }
  const { kind, isolation = 'read committed', chains, tree } = statement
  switch (kind) {
    case 'begin':
      // At higher isolation levels, unrelated commits can change the result of a statement.
      return { kind: isolation === 'read committed' ? 'begin' : 'opaque' }
    case 'commit':
    case 'rollback':
      return { kind: chains ? 'opaque' : 'end' }
    case 'savepoint':
    case 'release':
      return { kind: 'nothing' }
    case 'query':
      return (tree.CallStmt ?? tree.DoStmt) === undefined
        ? classifyQuery(statement, relations)
        : { kind: 'global' }
    default:
      return { kind: kind === 'unknown' || kind === 'prepare' ? 'global' : 'opaque' }
  }
}

function classifyQuery({ text, references, functions }: Statement, relations: Relations): StatementEffect {
  const reads = [...new Set(references.map(({ table }) => table.toLowerCase()))]
  const { locksRows, isOpaque } = traitsOf(text)
  if (isOpaque || !reads.every((name) => relations.has(name))) return { kind: 'opaque' }
  if (!functions.every((name) => PURE_FUNCTIONS.includes(name))) return { kind: 'opaque' }
  const named = relationsOf(reads, relations)
  const written = locksRows || references.some(({ kind }) => kind !== 'read') ? named : []
  const changed = relationsOf(
    written.flatMap(({ changes }) => changes),
    relations,
  )
  if ([...named, ...changed].some(({ opaque }) => opaque)) return { kind: 'opaque' }
  if (changed.some(({ clock }) => clock)) return { kind: 'global' }
  return { kind: 'access', reads, locks: written.flatMap(({ writes }) => writes) }
}

const traitsOf = cachedByText((text) => {
  const tree = analyze(text)[0]?.tree
  const locks = findNodes(tree, 'LockingClause')
  // The table names do not show everything that a statement depends on. A cast such as `::regclass` reads the catalog,
  // and NOWAIT fails if another transaction holds the lock.
  const readsCatalog = findNodes(tree, 'typeName').some(({ names }) => lastName(names).startsWith('reg'))
  return {
    locksRows: locks.length > 0,
    isOpaque: readsCatalog || locks.some(({ waitPolicy }) => waitPolicy === 'LockWaitError'),
  }
})

function relationsOf(names: readonly string[], relations: Relations): Relation[] {
  return names.flatMap((name) => relations.get(name) ?? [])
}

function isClockValue(value: unknown): boolean {
  return typeof value === 'string' && CLOCK_VALUE.test(value)
}

const readsClock = cachedByText((text) =>
  analyze(text).some(
    ({ tree, functions }) =>
      [...functions, ...findNodes(tree, 'ColumnRef').map(({ fields }) => lastName(fields))].some((name) =>
        REVEALS_ORDER.has(name),
      ) ||
      findNodes(tree, 'SQLValueFunction').some(({ op }) => /TIME|DATE/.test(op)) ||
      findNodes(tree, 'A_Const').some(({ sval }) => isClockValue(sval?.sval)),
  ),
)

interface DefaultEffect {
  readonly sequences: readonly string[]
  readonly readsClock: boolean
  /** True unless the default is a constant, a sequence value, a random UUID or the current time. */
  readonly isOpaque: boolean
}

/** Classifies the default expression of a column. */
export function classifyDefault(expression: string): DefaultEffect {
  const text = `select ${expression}`
  const [{ kind, tree, functions }] = analyze(text) as [Statement]
  const isKnown = (name: string): boolean =>
    ['nextval', 'gen_random_uuid', 'uuid_generate_v4'].includes(name) || REVEALS_ORDER.has(name)
  return {
    sequences: functions.includes('nextval')
      ? findNodes(tree, 'A_Const').flatMap(({ sval }) => sval?.sval ?? [])
      : [],
    readsClock: readsClock(text),
    isOpaque: kind === 'unknown' || !functions.every(isKnown),
  }
}
