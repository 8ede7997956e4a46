/** Changes statements to try a remedy. Each function changes the parse tree and prints it again. */
import { analyze, type Statement } from './analyze.ts'
import { findNodes, parseSql, printSql, type SqlNode, unwrap } from './parser.ts'
import { aggregates, aliasOf, hasOneSource, type Query, queriesIn } from './references.ts'

/** Replaces each statement for which `replace` returns a string. Returns `text` unchanged if nothing was replaced. */
export function replaceStatements(
  text: string,
  replace: (statement: Statement) => string | undefined,
): string {
  const statements = analyze(text)
  const replaced = statements.map(replace)
  if (replaced.every((one) => one === undefined)) return text
  return statements.map((one, at) => replaced[at] ?? one.text).join(';\n')
}

/** Lets `change` edit a copy of each statement's parse tree. `change` must return true if it modified the tree. */
function changeTrees(text: string, change: (tree: SqlNode, statement: Statement) => boolean): string {
  return replaceStatements(text, (statement) => {
    const tree = structuredClone(statement.tree)
    return change(tree, statement) ? printSql(tree) : undefined
  })
}

function mergesRows(node: SqlNode): boolean {
  return aggregates(node) || (node.groupClause ?? node.distinctClause) !== undefined
}

/** Returns the SELECTs to which a locking clause such as FOR UPDATE can be added. */
function lockableIn(tree: SqlNode): Query[] {
  return queriesIn(tree).filter(
    ({ type, node, sources }) =>
      type === 'SelectStmt' &&
      node.lockingClause === undefined &&
      !mergesRows(node) &&
      sources.some(({ isNullable }) => !isNullable),
  )
}

/** Explains why `withRowLocks` cannot change the SQL. Returns undefined if it can. */
export function whyNotLockable(text: string): string | undefined {
  const statements = analyze(text)
  if (statements.some(({ tree }) => lockableIn(tree).length > 0)) return undefined
  const reads = statements.flatMap(({ tree }) => queriesIn(tree)).filter(({ sources }) => sources.length > 0)
  if (reads.some(({ node }) => node.lockingClause !== undefined)) return 'it already locks its rows'
  if (reads.some(({ node }) => mergesRows(node))) return 'it aggregates rows'
  return reads.length > 0 ? 'it has no SELECT that can lock its rows' : 'it does not read a table itself'
}

/** Returns the tables and views on the nullable side of an outer join, which `withRowLocks` cannot lock. */
export function outerJoinedTables(text: string): string[] {
  return analyze(text)
    .flatMap(({ tree }) => queriesIn(tree))
    .flatMap(({ sources }) =>
      sources.flatMap(({ relation, isNullable }) => (isNullable ? relation.relname : [])),
    )
}

export type RowLockClause = 'FOR NO KEY UPDATE' | 'FOR UPDATE'

/** Adds `lock` to each SELECT that accepts it, including subqueries and common table expressions. */
export function withRowLocks(text: string, lock: RowLockClause = 'FOR NO KEY UPDATE'): string {
  return changeTrees(text, (tree) => {
    const queries = lockableIn(tree)
    for (const query of queries) {
      const { node, sources, isOperand } = query
      const lockedRels = sources
        .filter(({ isNullable }) => !isNullable)
        .map(({ relation }) => ({ RangeVar: { relname: aliasOf(relation), inh: true, relpersistence: 'p' } }))
      const strength = lock === 'FOR UPDATE' ? 'LCS_FORUPDATE' : 'LCS_FORNOKEYUPDATE'
      const clause = { strength, waitPolicy: 'LockWaitBlock' }
      node.lockingClause = [{ LockingClause: hasOneSource(query) ? clause : { ...clause, lockedRels } }]
      // An operand of UNION cannot lock rows, but a subquery in it can.
      if (isOperand) moveIntoSubquery(node)
    }
    return queries.length > 0
  })
}

function moveIntoSubquery(select: SqlNode): void {
  const outer = fragment('select * from (select) locked')
  outer.fromClause[0].RangeSubselect.subquery.SelectStmt = { ...select }
  for (const field of Object.keys(select)) delete select[field]
  Object.assign(select, outer)
}

function fragment(select: string): SqlNode {
  return parseSql(select)?.[0]?.tree.SelectStmt
}

/** True for a single SELECT from one table or view, without aggregates, GROUP BY or DISTINCT. */
export function isPlainSelect(text: string): boolean {
  const [statement, ...others] = analyze(text)
  const query = queriesIn(statement?.tree).at(-1)
  return others.length === 0 && query?.type === 'SelectStmt' && hasOneSource(query) && !mergesRows(query.node)
}

/** Appends the row's version to the select list of a plain SELECT. */
export function withVersionColumn(text: string, name: string): string {
  return changeTrees(text, ({ SelectStmt: select }) => {
    select.targetList = [...(select.targetList ?? []), ...fragment(`select xmin::text as ${name}`).targetList]
    return true
  })
}

/** Makes a single UPDATE skip the row unless it has this version. Returns other SQL unchanged. */
export function withVersionCondition(text: string, version: string): string {
  if (analyze(text).length > 1) return text
  return changeTrees(text, ({ UpdateStmt: update }) => {
    if (update === undefined) return false
    const { whereClause: check } = fragment(`select where t.xmin = '${Number(version)}'`)
    check.A_Expr.lexpr.ColumnRef.fields[0].String.sval = aliasOf(update.relation)
    const { whereClause } = update
    update.whereClause = whereClause
      ? { BoolExpr: { boolop: 'AND_EXPR', args: [whereClause, check] } }
      : check
    return true
  })
}

/** Makes BEGIN and SET TRANSACTION ask for SERIALIZABLE. Returns other SQL unchanged. */
export function withSerializable(text: string): string {
  return changeTrees(text, (tree, { kind, isolation }) => {
    if (kind !== 'begin' && (kind !== 'set transaction' || isolation === undefined)) return false
    const [node, field] =
      kind === 'begin' ? [tree.TransactionStmt, 'options'] : [tree.VariableSetStmt, 'args']
    const others = findNodes(node[field], 'DefElem').filter(
      ({ defname }) => defname !== 'transaction_isolation',
    )
    const level = { defname: 'transaction_isolation', arg: { A_Const: { sval: { sval: 'serializable' } } } }
    node[field] = [level, ...others].map((DefElem) => ({ DefElem }))
    return true
  })
}

/** A statement that creates, changes or drops a database. */
export interface DatabaseCommand {
  readonly action: 'create' | 'alter' | 'drop'
  readonly name: string
  readonly template: string | undefined
  /** Returns the statement with the database and template names replaced. */
  renamed(name: string, template?: string): string
}

const DATABASE_ACTIONS: Readonly<Record<string, DatabaseCommand['action']>> = {
  CreatedbStmt: 'create',
  AlterDatabaseStmt: 'alter',
  AlterDatabaseSetStmt: 'alter',
  DropdbStmt: 'drop',
}

export function databaseCommandOf(text: string): DatabaseCommand | undefined {
  if (!/database/i.test(text)) return undefined // saves parsing
  const [statement, other] = parseSql(text) ?? []
  if (statement === undefined || other !== undefined) return undefined
  const [type, node] = unwrap(statement.tree)
  const action = DATABASE_ACTIONS[type]
  const template = findNodes(node.options, 'DefElem').find(({ defname }) => defname === 'template')?.arg
    ?.String
  const renamed = (name: string, source = ''): string => {
    node.dbname = name
    if (template !== undefined) template.sval = source
    return printSql(statement.tree)
  }
  return action && { action, name: node.dbname, template: template?.sval, renamed }
}
