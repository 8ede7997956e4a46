/** Describes what a statement does, as far as its text shows. See devtools/docs/design/reading-sql.md. */
import { operandOf } from './conditions.ts'
import { cachedByText, findNodes, lastName, parseSql, type SqlNode, unwrap } from './parser.ts'
import { type Reference, referencesOf } from './references.ts'

/**
 * - `query` is a SELECT, INSERT, UPDATE, DELETE, MERGE, CALL or DO.
 * - `session` uses no table, for example SET, SHOW or LISTEN.
 * - `unknown` is anything else, including text that cannot be parsed. It may read and change every table.
 */
export type StatementKind =
  | 'query'
  | 'begin'
  | 'commit'
  | 'rollback'
  | 'prepare'
  | 'savepoint'
  | 'release'
  | 'rollback to'
  | 'set transaction'
  | 'session'
  | 'cursor'
  | 'unknown'

export interface Statement {
  readonly kind: StatementKind
  readonly text: string
  /** The parse tree, which all callers share. It is empty if the text cannot be parsed. */
  readonly tree: SqlNode
  readonly references: readonly Reference[]
  /** The functions and procedures that the statement calls, without their schemas. */
  readonly functions: readonly string[]
  /** The level that BEGIN or SET TRANSACTION asks for, such as `repeatable read`. */
  readonly isolation: string | undefined
  /** True for COMMIT AND CHAIN and ROLLBACK AND CHAIN. */
  readonly chains: boolean
  readonly savepoint: string | undefined
}

/** An SQL string, plus any commands that are sent in the same round trip, such as BEGIN. */
export interface SentSql {
  readonly text: string
  readonly with?: {
    readonly before: string | undefined
    readonly ahead?: readonly { readonly text: string }[] | undefined
    readonly after: string | undefined
  }
}

const KINDS: Readonly<Record<string, StatementKind>> = {
  SelectStmt: 'query',
  InsertStmt: 'query',
  UpdateStmt: 'query',
  DeleteStmt: 'query',
  MergeStmt: 'query',
  CallStmt: 'query',
  DoStmt: 'query',
  DeclareCursorStmt: 'cursor',
  FetchStmt: 'cursor',
  ClosePortalStmt: 'cursor',
  VariableSetStmt: 'session',
  VariableShowStmt: 'session',
  ConstraintsSetStmt: 'session',
  DiscardStmt: 'session',
  DeallocateStmt: 'session',
  ListenStmt: 'session',
  UnlistenStmt: 'session',
  NotifyStmt: 'session',
  LockStmt: 'session',
  TRANS_STMT_BEGIN: 'begin',
  TRANS_STMT_START: 'begin',
  TRANS_STMT_COMMIT: 'commit',
  TRANS_STMT_ROLLBACK: 'rollback',
  TRANS_STMT_PREPARE: 'prepare',
  TRANS_STMT_SAVEPOINT: 'savepoint',
  TRANS_STMT_RELEASE: 'release',
  TRANS_STMT_ROLLBACK_TO: 'rollback to',
}

/** Returns one entry for each statement in the text. */
export const analyze = cachedByText((text): readonly Statement[] =>
  (parseSql(text) ?? [{ tree: {}, text }]).map((one) => statementOf(one.tree, one.text)),
)

function statementOf(tree: SqlNode, text: string): Statement {
  const [type, node] = unwrap(tree) ?? ['', {}]
  const options = findNodes(node.options ?? node.args, 'DefElem')
  const level = options.find(({ defname }) => defname === 'transaction_isolation')
  const calls = [...findNodes(tree, 'FuncCall'), ...(type === 'CallStmt' ? [node.funccall] : [])]
  return {
    kind: kindOf(type, node),
    text,
    tree,
    references: referencesOf(tree),
    functions: calls.map(({ funcname }) => lastName(funcname)),
    isolation: level?.arg.A_Const.sval.sval,
    chains: node.chain === true,
    savepoint: node.savepoint_name,
  }
}

function kindOf(type: string, node: SqlNode): StatementKind {
  if (type === 'VariableSetStmt' && node.name === 'TRANSACTION') return 'set transaction'
  // SELECT INTO creates a table.
  if (node.intoClause !== undefined) return 'unknown'
  return KINDS[type === 'TransactionStmt' ? node.kind : type] ?? 'unknown'
}

export function statementsOf({ text, with: pipelined }: SentSql): readonly Statement[] {
  if (pipelined === undefined) return analyze(text)
  const { before = '', ahead = [], after = '' } = pipelined
  return [before, ...ahead.map((write) => write.text), text, after].flatMap(analyze)
}

export function hasKind(sent: SentSql, ...kinds: readonly StatementKind[]): boolean {
  return statementsOf(sent).some(({ kind }) => kinds.includes(kind))
}

/** True if the connection is inside a transaction after this SQL has succeeded. */
export function isOpenAfter(sent: SentSql, wasOpen: boolean): boolean {
  const last = statementsOf(sent).findLast(({ kind }) =>
    ['begin', 'commit', 'rollback', 'prepare'].includes(kind),
  )
  return last === undefined ? wasOpen : last.kind === 'begin' || last.chains
}

/** True if the text itself inserts, updates or deletes rows. Functions and triggers are not considered. */
export function writesRows(text: string): boolean {
  return analyze(text).some(({ references }) => references.some(({ kind }) => kind !== 'read'))
}

export function writesOrCommits(text: string): boolean {
  return writesRows(text) || hasKind({ text }, 'commit')
}

/** A change to the state of a connection that outlives the transaction. */
export interface SessionChange {
  /** Names the state, as in `the setting search_path`. `*` stands for all settings. */
  readonly state: string
  readonly isReset: boolean
}

/** Returns how the statement changes its session: settings, LISTEN channels and temporary tables, but not locks. */
export function sessionChangesOf({ tree }: Statement, values: readonly unknown[]): SessionChange[] {
  const { VariableSetStmt: set, DiscardStmt: discard, ListenStmt: listen, UnlistenStmt: unlisten } = tree
  if (set?.kind === 'VAR_RESET_ALL' || discard?.target === 'DISCARD_ALL')
    return [{ state: '*', isReset: true }]
  if (set !== undefined && !set.is_local && set.kind !== 'VAR_SET_MULTI')
    return [{ state: `the setting ${set.name}`, isReset: set.kind !== 'VAR_SET_VALUE' }]
  if (listen ?? unlisten) return [{ state: 'a LISTEN', isReset: listen === undefined }]
  const created = tree.CreateStmt ?? tree.CreateTableAsStmt?.into
  const table = created?.relation ?? created?.rel
  if (table?.relpersistence === 't' && (created.oncommit ?? created.onCommit) !== 'ONCOMMIT_DROP')
    return [{ state: `the temporary table ${table.relname}`, isReset: false }]
  if (tree.DropStmt?.removeType === 'OBJECT_TABLE')
    return findNodes(tree, 'List').map(({ items }) => ({
      state: `the temporary table ${lastName(items)}`,
      isReset: true,
    }))
  return findNodes(tree, 'FuncCall').flatMap(({ funcname, args = [] }) => {
    if (lastName(funcname) !== 'set_config') return []
    const [name, value, isLocal] = args.map((one: SqlNode) => {
      const operand = operandOf(one)
      return operand && String('literal' in operand ? operand.literal : values[operand.parameter - 1])
    })
    return /^(f|false|off)$/i.test(isLocal) ? { state: `the setting ${name}`, isReset: value === '' } : []
  })
}
