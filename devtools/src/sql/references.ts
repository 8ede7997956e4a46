/** Finds the relations that one statement names, and what it does with each. */
import { columnOf, equalitiesOf, type Operand, operandOf } from './conditions.ts'
import { findNodes, lastName, type SqlNode, unwrap, walk } from './parser.ts'

/** An `upsert` inserts a row or changes the existing one. */
export type AccessKind = 'read' | 'insert' | 'upsert' | 'update' | 'delete'

/** One mention of a table or view. */
export interface Reference {
  /** The name without the schema. Relations with the same name count as one. */
  readonly table: string
  readonly schema: string | undefined
  readonly alias: string
  readonly kind: AccessKind
  /** The columns that the statement may read. `*` stands for all. */
  readonly columns: readonly string[]
  /** The columns that an update sets. Undefined for reads, and for writes of whole rows. */
  readonly sets: readonly string[] | undefined
  /** The columns that an update or upsert sets to a literal or parameter. The value is undefined for NULL. */
  readonly assigned: readonly (readonly [column: string, value: Operand | undefined])[]
  /** Values that all affected rows have. They come from equality conditions, or from a single inserted row. */
  readonly keys: readonly (readonly [column: string, value: Operand])[]
  readonly condition: SqlNode | undefined
  /** True for a write, and for a read with FOR UPDATE or FOR NO KEY UPDATE. */
  readonly locks: boolean
  /** True if the rows go into an aggregate such as `count`. */
  readonly counts: boolean
  /** True for an update like `n = n + 1`. */
  readonly computes: boolean
  /** True for an insert that depends on existing rows, through ON CONFLICT or MERGE. */
  readonly yields: boolean
}

const QUERIES = new Set(['SelectStmt', 'InsertStmt', 'UpdateStmt', 'DeleteStmt', 'MergeStmt'])
const AGGREGATES = new Set(
  'count sum avg min max every bool_and bool_or array_agg json_agg jsonb_agg json_object_agg jsonb_object_agg string_agg'.split(
    ' ',
  ),
)
const EXCLUSIVE = new Set(['LCS_FORUPDATE', 'LCS_FORNOKEYUPDATE'])

/** One SELECT, INSERT, UPDATE, DELETE or MERGE, at any depth. */
export interface Query {
  readonly type: string
  readonly node: SqlNode
  /** The tables and views in its FROM or USING clause. */
  readonly sources: readonly Source[]
  /** True for an operand of UNION, INTERSECT or EXCEPT. */
  readonly isOperand: boolean
}

interface Source {
  readonly relation: SqlNode
  /** True on the side of an outer join that may be filled with nulls. */
  readonly isNullable: boolean
}

/** Lists the queries in a parse tree, inner ones first. Their `sources` omit names that a WITH clause defines. */
export function queriesIn(tree: unknown, outer: ReadonlySet<string> = new Set()): Query[] {
  const found: Query[] = []
  walk(tree, (type, node) => {
    const isOperand = (type === 'larg' || type === 'rarg') && 'op' in node
    if (!isOperand && !QUERIES.has(type)) return true
    const { withClause, ...rest } = node
    const ctes: SqlNode[] = (withClause?.ctes ?? []).map((one: SqlNode) => one.CommonTableExpr)
    const names = new Set([...outer, ...(withClause?.recursive ? ctes.map(({ ctename }) => ctename) : [])])
    for (const { ctename, ctequery } of ctes) {
      found.push(...queriesIn(ctequery, names))
      names.add(ctename)
    }
    const sources = fromItemsOf(node)
      .flatMap((item) => sourcesOf(item, false))
      .filter(({ relation }) => relation.schemaname !== undefined || !names.has(relation.relname))
    found.push(...queriesIn(rest, names), { type: isOperand ? 'SelectStmt' : type, node, sources, isOperand })
    return false
  })
  return found
}

function fromItemsOf({ fromClause, usingClause, sourceRelation }: SqlNode): SqlNode[] {
  return fromClause ?? usingClause ?? (sourceRelation === undefined ? [] : [sourceRelation])
}

function sourcesOf(item: SqlNode, isNullable: boolean): Source[] {
  const [type, node] = unwrap(item)
  if (type === 'RangeVar') return [{ relation: node, isNullable }]
  if (type === 'RangeTableSample') return sourcesOf(node.relation, isNullable)
  if (type !== 'JoinExpr') return []
  return [
    ...sourcesOf(node.larg, isNullable || ['JOIN_RIGHT', 'JOIN_FULL'].includes(node.jointype)),
    ...sourcesOf(node.rarg, isNullable || ['JOIN_LEFT', 'JOIN_FULL'].includes(node.jointype)),
  ]
}

export function aliasOf({ alias, relname }: SqlNode): string {
  return alias?.aliasname ?? relname
}

/** True if the query reads from one table or view, and from nothing else. */
export function hasOneSource({ node, sources }: Query): boolean {
  return sources.length === 1 && node.fromClause?.length === 1 && 'RangeVar' in node.fromClause[0]
}

/** True if the query itself, and not only a subquery, calls an aggregate or a window function. */
export function aggregates({ targetList, havingClause }: SqlNode): boolean {
  let found = havingClause !== undefined
  walk(targetList, (type, node) => {
    found ||= type === 'FuncCall' && (AGGREGATES.has(lastName(node.funcname)) || node.over !== undefined)
    return type !== 'SubLink'
  })
  return found
}

export function referencesOf(tree: SqlNode): Reference[] {
  const columnsOf = columnFinder(tree)
  return queriesIn(tree).flatMap((query) => {
    const { type, node, sources } = query
    const condition = node.whereClause ?? node.joinCondition
    const isAlone = type === 'SelectStmt' ? hasOneSource(query) : fromItemsOf(node).length === 0
    const equalities = equalitiesOf(condition)
    const read = (relation: SqlNode): Reference => {
      const alias = aliasOf(relation)
      return {
        table: relation.relname,
        schema: relation.schemaname,
        alias,
        kind: 'read',
        columns: columnsOf(alias),
        sets: undefined,
        assigned: [],
        // In a join, the SQL does not show which table `id = 7` refers to. So use an unqualified column only if the
        // query has a single table.
        keys: equalities.flatMap(([{ qualifier, name }, value]) =>
          (qualifier === undefined ? isAlone : qualifier === alias) ? [[name, value] as const] : [],
        ),
        condition,
        locks: isLocked(node, alias),
        counts: type === 'SelectStmt' && aggregates(node),
        computes: false,
        yields: false,
      }
    }
    const reads = sources.map(({ relation }) => read(relation))
    return type === 'SelectStmt'
      ? reads
      : [...reads, { ...read(node.relation), locks: true, ...writeOf(type, node) }]
  })
}

function isLocked({ lockingClause = [] }: SqlNode, alias: string): boolean {
  return lockingClause.some(
    ({ LockingClause: { strength, lockedRels } }: SqlNode) =>
      EXCLUSIVE.has(strength) && (lockedRels?.some((one: SqlNode) => one.RangeVar.relname === alias) ?? true),
  )
}

function writeOf(type: string, node: SqlNode): Partial<Reference> {
  if (type === 'DeleteStmt') return { kind: 'delete' }
  if (type === 'UpdateStmt') return { kind: 'update', ...assignmentsOf(node.targetList) }
  if (type === 'MergeStmt') return mergeOf(node)
  const [row, ...others] = node.selectStmt?.SelectStmt.valuesLists ?? []
  const keys = (others.length > 0 ? [] : (node.cols ?? [])).flatMap(({ ResTarget }: SqlNode, at: number) => {
    const value = operandOf(row?.List.items[at])
    return value === undefined ? [] : [[ResTarget.name, value] as const]
  })
  const conflict = node.onConflictClause
  if (conflict === undefined) return { kind: 'insert', keys }
  // Keep only the columns of the unique key, because the conflicting row may have other values in the rest.
  const unique = findNodes(conflict.infer, 'IndexElem').map(({ name }) => name)
  return {
    kind: conflict.action === 'ONCONFLICT_UPDATE' ? 'upsert' : 'insert',
    keys: keys.filter(([column]: [string]) => unique.includes(column)),
    assigned: assignmentsOf(conflict.targetList ?? [], keys).assigned,
    computes: assignmentsOf(conflict.targetList ?? []).computes,
    yields: true,
  }
}

function mergeOf(node: SqlNode): Partial<Reference> {
  const clauses = findNodes(node.mergeWhenClauses, 'MergeWhenClause')
  const has = (command: string): boolean => clauses.some(({ commandType }) => commandType === command)
  // WHEN NOT MATCHED BY SOURCE changes the rows that fail the ON condition, so that condition no longer limits the
  // write.
  const rest = clauses.some(({ matchKind }) => matchKind === 'MERGE_WHEN_NOT_MATCHED_BY_SOURCE')
  const keys = rest ? { keys: [] } : {}
  if (has('CMD_INSERT'))
    return { ...keys, kind: has('CMD_UPDATE') || has('CMD_DELETE') ? 'upsert' : 'insert', yields: true }
  if (has('CMD_DELETE')) return { ...keys, kind: 'delete' }
  return { ...keys, kind: 'update', ...assignmentsOf(clauses.flatMap(({ targetList = [] }) => targetList)) }
}

/** @param excluded the values that an upsert tried to insert, which SQL refers to as `excluded.column` */
function assignmentsOf(
  targets: readonly SqlNode[],
  excluded: Reference['keys'] = [],
): Pick<Reference, 'sets' | 'assigned' | 'computes'> {
  const all = targets.map(({ ResTarget }) => ResTarget)
  return {
    sets: all.map(({ name }) => name),
    assigned: all.flatMap(({ name, val }) => {
      const source = columnOf(val)
      const proposed = excluded.find(([column]) => source?.qualifier === 'excluded' && source.name === column)
      const value = operandOf(val) ?? proposed?.[1]
      return value !== undefined || val?.A_Const?.isnull ? [[name, value] as const] : []
    }),
    computes: all.some(({ name, val }) =>
      findNodes(val, 'A_Expr').some(({ lexpr }) => columnOf(lexpr)?.name === name),
    ),
  }
}

/** Returns a function that lists the columns used from a table alias. Unqualified columns count for every alias. */
function columnFinder(tree: SqlNode): (alias: string) => string[] {
  const columns = findNodes(tree, 'ColumnRef').flatMap((ColumnRef) => columnOf({ ColumnRef }) ?? [])
  const joined = findNodes(tree, 'JoinExpr').flatMap(({ isNatural, usingClause = [] }): string[] =>
    isNatural ? ['*'] : usingClause.map((one: SqlNode) => one.String.sval),
  )
  return (alias) => {
    const own = columns.flatMap(({ qualifier, name }) => {
      // The alias alone means the whole row, as in `to_json(a)`.
      if (qualifier === undefined) return name === alias ? '*' : name
      return qualifier === alias ? name : []
    })
    return [...new Set([...own, ...joined])]
  }
}
