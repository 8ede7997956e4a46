/** Decides whether a statement defines the order of its rows. */
import { analyze } from './analyze.ts'
import type { SqlCatalog } from './catalog.ts'
import { columnOf, operandOf } from './conditions.ts'
import { cachedByText, lastName, type SqlNode, walk } from './parser.ts'

/** Functions whose rows have an implicit order. Applications rely on that order. */
const LISTING = /^(unnest|generate_series|jsonb?_array_elements\w*)$/

/** True if any part of the SQL sorts rows, or lists them in an order that PostgreSQL keeps. */
const hasOrder = cachedByText((text) => {
  let found = false
  walk(analyze(text)[0]?.tree, (type, node) => {
    // A subquery with ORDER BY … LIMIT 1 does not sort the outer query.
    const limit = operandOf(node.limitCount)
    const isOneRow = limit !== undefined && 'literal' in limit && limit.literal === '1'
    found ||=
      (node.sortClause !== undefined && !isOneRow) ||
      ['agg_order', 'orderClause', 'RangeFunction', 'valuesLists'].includes(type) ||
      (type === 'FuncCall' && LISTING.test(lastName(node.funcname))) ||
      (node.op === 'SETOP_UNION' && node.all === true) ||
      node.recursive === true
    return !found
  })
  return found
})

/** True if the SQL is one statement that returns rows of tables in no defined order. */
export function isUnordered(text: string, { views }: SqlCatalog): boolean {
  const [statement, ...others] = analyze(text)
  if (statement?.kind !== 'query' || others.length > 0) return false
  const { tree, references } = statement
  if ((tree.UpdateStmt ?? tree.DeleteStmt) !== undefined) return !hasOrder(text)
  if (tree.SelectStmt === undefined || references.length === 0 || hasOrder(text)) return false
  return !views.some(({ name, query }) => references.some(({ table }) => table === name) && hasOrder(query))
}

/**
 * Finds the columns built by `array_agg` and similar functions.
 * @param count the number of columns in the result
 */
export function aggregatedColumns(text: string, count: number): number[] {
  const targets: SqlNode[] = analyze(text)[0]?.tree.SelectStmt?.targetList ?? []
  // A `*` expands to an unknown number of columns. So in `SELECT *, array_agg(x)`, count the position from the end.
  const hasStar = (some: SqlNode[]): boolean => some.some((one) => columnOf(one.ResTarget.val)?.name === '*')
  return targets.flatMap((target, at) => {
    if (!isAggregated(target.ResTarget.val)) return []
    if (!hasStar(targets.slice(0, at))) return at
    return hasStar(targets.slice(at)) ? [] : count - targets.length + at
  })
}

function isAggregated(expression: SqlNode | undefined): boolean {
  if (expression === undefined) return false
  const { FuncCall: call, CoalesceExpr: coalesce, SubLink: subquery, TypeCast: cast } = expression
  if (call !== undefined) return ['array_agg', 'json_agg', 'jsonb_agg'].includes(lastName(call.funcname))
  return isAggregated(
    coalesce?.args[0] ?? cast?.arg ?? subquery?.subselect.SelectStmt.targetList?.[0].ResTarget.val,
  )
}
