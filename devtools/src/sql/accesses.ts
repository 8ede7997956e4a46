/** Resolves statements to the tables that they read and write, through views, functions and triggers. */
import { analyze, type Statement } from './analyze.ts'
import { bodyOf, type SqlCatalog } from './catalog.ts'
import { columnOf, keyText, type Operand } from './conditions.ts'
import type { Reference } from './references.ts'

/** The placeholder table name for SQL that cannot be analyzed. It conflicts with every table. */
export const ANY_TABLE = '*'

export interface TableAccess extends Omit<Reference, 'keys' | 'assigned' | 'alias'> {
  /** The literals and parameter values that an update assigns, keyed by column. Computed values are omitted. */
  readonly assigned: ReadonlyMap<string, unknown>
  /** The column values that identify the rows, as in `id = 7`, normalized with `keyText`. */
  readonly keys: ReadonlyMap<string, string>
  /**
   * The position of this access in the execution of its SQL string. Accesses get the same number if they in effect
   * happen at once, such as the reads of two joined tables.
   */
  readonly order: number
  /** False if the table is reached through a view, a function or a trigger. */
  readonly isDirect: boolean
}

const UNKNOWN: TableAccess = {
  table: ANY_TABLE,
  schema: undefined,
  kind: 'read',
  columns: ['*'],
  sets: undefined,
  assigned: new Map(),
  keys: new Map(),
  condition: undefined,
  locks: false,
  counts: false,
  computes: false,
  yields: false,
  order: 0,
  isDirect: false,
}

/** Returns the accesses of all statements in `text`, in the order in which they happen. */
export function accessesOf(
  sent: BoundSql & { readonly with?: { readonly ahead?: readonly BoundSql[] | undefined } },
  catalog: SqlCatalog,
): TableAccess[] {
  const resolver = new Resolver(catalog)
  for (const { text, values } of [...(sent.with?.ahead ?? []), sent])
    for (const statement of analyze(text)) resolver.add(statement, values)
  return resolver.accesses
}

interface BoundSql {
  readonly text: string
  readonly values: readonly unknown[]
}

class Resolver {
  readonly accesses: TableAccess[] = []
  readonly #catalog: SqlCatalog
  /** The functions and views that are being expanded. Tracking them prevents endless recursion. */
  readonly #open = new Set<object>()
  #order = 0

  constructor(catalog: SqlCatalog) {
    this.#catalog = catalog
  }

  add({ kind, references, functions, tree, text }: Statement, values: readonly unknown[]): void {
    if (kind === 'unknown') {
      this.#addUnknown()
      return
    }
    const own = references.map((reference) => this.#bound(reference, values))
    this.#order += 1
    for (const access of own) if (access.kind === 'read') this.#addAccess(access)
    for (const name of functions) this.#addCall(name)
    if (tree.DoStmt !== undefined) this.#inside(tree, () => this.#addBody(text))
    this.#order += 1
    for (const access of own) if (access.kind !== 'read') this.#addAccess(access)
  }

  #bound({ keys, assigned, alias, ...reference }: Reference, values: readonly unknown[]): TableAccess {
    const sent = (operand?: Operand) =>
      operand && ('literal' in operand ? operand.literal : values[operand.parameter - 1])
    const bound = keys.flatMap(([column, operand]) => {
      const text = keyText(sent(operand))
      // A column that the statement changes does not identify the row. After `SET state = 'paid' WHERE state = 'open'`,
      // another statement can find the same row with `state = 'paid'`.
      return text === undefined || reference.sets?.includes(column) ? [] : [[column, text] as const]
    })
    return {
      ...reference,
      assigned: new Map(assigned.map(([column, operand]) => [column, sent(operand)])),
      keys: new Map(bound),
      order: 0,
      isDirect: this.#open.size === 0,
    }
  }

  #addAccess(access: TableAccess): void {
    const { views, triggers, ruled, children } = this.#catalog
    const { table, kind } = access
    const definitions = views.filter(({ name }) => name === table)
    for (const view of definitions) this.#inside(view, () => this.#addView(access, view.query))
    if (definitions.length === 0)
      this.accesses.push({ ...access, table: rootOf(table, children), order: this.#order })
    if (kind === 'read') return
    if (ruled.includes(table)) this.#addUnknown()
    const events = kind === 'upsert' ? ['insert', 'update'] : [kind]
    for (const trigger of triggers)
      if (trigger.table === table && trigger.events.some((event) => events.includes(event)))
        this.#addCall(trigger.calls)
  }

  /** Expands a view into its base tables. Conditions such as `id = 7` are kept if they map directly to a base column. */
  #addView(outer: TableAccess, query: string): void {
    const [statement] = analyze(query)
    if (statement?.kind !== 'query') {
      this.#addUnknown()
      return
    }
    const { references, tree, functions } = statement
    const targets: { name?: string; val: object }[] = (tree.SelectStmt.targetList ?? []).map(
      (one: { ResTarget: unknown }) => one.ResTarget,
    )
    for (const reference of references) {
      const baseOf = (column: string): string | undefined => {
        const base = columnOf(targets.find(({ name, val }) => (name ?? columnOf(val)?.name) === column)?.val)
        const isOwn =
          base?.qualifier === undefined ? references.length === 1 : base.qualifier === reference.alias
        return isOwn ? base?.name : undefined
      }
      const keys = [...outer.keys].flatMap(([column, value]) => {
        const base = baseOf(column)
        return base === undefined ? [] : [[base, value] as const]
      })
      const sets = outer.sets?.map(baseOf)
      this.#addAccess({
        ...outer,
        table: reference.table,
        schema: reference.schema,
        columns: reference.columns,
        sets: sets?.every((column) => column !== undefined) ? sets : undefined,
        keys: new Map(keys),
        counts: outer.counts || reference.counts,
        isDirect: false,
      })
    }
    for (const name of functions) this.#addCall(name)
  }

  #addCall(called: string): void {
    for (const one of this.#catalog.functions)
      if (one.name === called) this.#inside(one, () => this.#addBody(one.source))
  }

  #addBody(source: string): void {
    // In a body, `$1` is an argument of the function and not a parameter of the statement.
    for (const statement of bodyOf(source)) this.add(statement, [])
  }

  #addUnknown(): void {
    this.accesses.push(
      { ...UNKNOWN, order: ++this.#order },
      { ...UNKNOWN, kind: 'update', order: ++this.#order },
    )
  }

  #inside(definition: object, expand: () => void): void {
    if (this.#open.has(definition)) return
    this.#open.add(definition)
    expand()
    this.#open.delete(definition)
  }
}

/** Returns the topmost parent of a partition or child table, or `table` itself if it has no parent. */
export function rootOf(table: string, children: SqlCatalog['children']): string {
  const link = children.find(({ name }) => name === table)
  if (link === undefined) return table
  return rootOf(
    link.parent,
    children.filter((other) => other !== link),
  )
}

export function isWrite({ kind }: TableAccess): boolean {
  return kind !== 'read'
}

/** True unless the accesses use different tables, or have conditions that exclude each other (`id = 1`, `id = 2`). */
export function mayTouchSameRow(a: TableAccess, b: TableAccess): boolean {
  if (a.table !== b.table) return a.table === ANY_TABLE || b.table === ANY_TABLE
  for (const [column, value] of a.keys)
    if (b.keys.has(column) && b.keys.get(column) !== value && !b.sets?.includes(column)) return false
  return true
}

/** True if the given write changes whole rows, or a column that `other` reads or sets. */
export function changesColumnsOf({ sets }: Pick<TableAccess, 'sets'>, other: TableAccess): boolean {
  if (sets === undefined) return true
  const uses = (column: string): boolean =>
    other.columns.includes(column) || other.sets?.includes(column) === true
  return other.columns.includes('*') ? sets.length > 0 : sets.some(uses)
}

/** True for columns such as `updated_at` and `last_active`, which rarely influence the decisions of a request. */
export function isBookkeeping(column: string): boolean {
  return /^_?(updated_?at|last_?\w*(at|login|seen|active|activity|access(ed)?|visit(ed)?))$/i.test(column)
}

/**
 * True if the SQL may write and can be wrapped in BEGIN and COMMIT. False if it includes commands such as
 * COMMIT or VACUUM, which end a transaction or fail inside one.
 */
export function commitsItself(text: string, catalog: SqlCatalog): boolean {
  return analyze(text).every(({ kind }) => kind === 'query') && mayWrite(text, catalog)
}

export function mayWrite(text: string, { functions }: SqlCatalog): boolean {
  return analyze(text).some(
    ({ tree, references, functions: called }) =>
      (tree.CallStmt ?? tree.DoStmt) !== undefined ||
      references.some(({ kind }) => kind !== 'read') ||
      (called.length > 0 && functions.some(({ name, isVolatile }) => isVolatile && called.includes(name))),
  )
}

const SESSION_LOCK = /^pg_(try_)?advisory_lock(_shared)?$/

/** True if the SQL, or a function that it calls, asks for an advisory lock that outlives the transaction. */
export function takesSessionLock(text: string, { functions }: SqlCatalog): boolean {
  const called = new Set(
    analyze(text)
      .flatMap((one) => (one.tree.DoStmt === undefined ? one : bodyOf(one.text)))
      .flatMap((one) => one.functions),
  )
  for (const name of called) {
    if (SESSION_LOCK.test(name)) return true
    for (const { source } of functions.filter((one) => one.name === name))
      for (const inner of bodyOf(source).flatMap((one) => one.functions)) called.add(inner)
  }
  return false
}
