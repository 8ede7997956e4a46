/**
 * Remembers column types, because looking them up and planning an UPDATE each cost more than running it.
 *
 * A *shape* is a table, with the columns of a key and of the changes. After its types have been looked up, the further
 * updates of a shape are one prepared statement. A migration or another search path can change the types, so that
 * statement verifies them, and writes nothing if they differ. PostgreSQL may also reject it outright, which fails the
 * transaction. Shapes are therefore only used in a transaction that Holdfast can rerun.
 *
 * A shape has two states:
 * - observing: each update looks the types up. This is the initial state, and the state after the types have differed.
 * - trusted: enough lookups in a row have found the same types, so updates use those.
 *
 * At first, one lookup is enough, and each change of the trusted types doubles that number. So a shape is trusted again soon after
 * a migration, but tenants whose types differ do not keep causing reruns.
 *
 * A shape also remembers which of the shorter forms in statements.ts suit its table. That is only a hint, because each
 * of them verifies what it relies on. A form that has failed is not retried until the types change.
 */
import type { Sql, SqlValue } from '../../store/sql/sql.ts'
import type { Row, Store } from '../../store/store.ts'
import type { VersionColumn } from './column.ts'
import type { Columns } from './column-types.ts'

/** Further shapes are looked up for each update. */
const SHAPES_MAX = 100
/**
 * Each prepared statement takes server memory on every connection, and a shape needs another one after its types
 * have changed. This leaves room for a migration that changes all shapes.
 */
const STATEMENTS_MAX = 2 * SHAPES_MAX
const LOOKUPS_MAX = 1_024

/** See statements.ts. */
export type Form = 'full' | 'lean' | 'alone'
export type Template = (parameters: readonly SqlValue[]) => Sql

export interface RememberedTypes {
  readonly columns: Columns
  /** The condition that verifies them, or undefined if no update of this shape can use them. */
  readonly hasTypes: Sql | undefined
  /** Building a statement would cost more than the rest of the call. */
  readonly templates: Map<Form, Template>
}

interface Memory {
  readonly shapes: Map<string, Shape>
  /** The statements that may be prepared: a form, a shape and its types. */
  readonly statements: Set<string>
}

const memories = new WeakMap<Store, Memory>()

/** Returns the shape of an update, or undefined if it is new and the store cannot remember any more. */
export function shapeOf(store: Store, at: VersionColumn, key: Row, changes: Row): Shape | undefined {
  const memory: Memory = memories.get(store) ?? { shapes: new Map(), statements: new Set() }
  memories.set(store, memory)
  const id = JSON.stringify([at.table, at.column, Object.keys(key), Object.keys(changes)])
  return memory.shapes.get(id) ?? (memory.shapes.size < SHAPES_MAX ? new Shape(id, memory) : undefined)
}

export class Shape {
  /** Has no entry for a form until the database has been asked. */
  readonly suits = new Map<Form, boolean>()
  readonly #id: string
  readonly #memory: Memory
  #types: RememberedTypes | undefined
  /** The shape's id together with the names of its types. */
  #statement = ''
  #equalLookups = 0
  #requiredLookups = 1

  constructor(id: string, memory: Memory) {
    this.#id = id
    this.#memory = memory
  }

  /** The remembered types, or undefined while the shape is being observed. */
  get trusted(): RememberedTypes | undefined {
    return this.#equalLookups >= this.#requiredLookups ? this.#types : undefined
  }

  /** Records the result of a lookup. A shape only takes up room from then on, so a misspelled name never does. */
  observe(types: RememberedTypes): void {
    const { shapes } = this.#memory
    if (shapes.size < SHAPES_MAX) shapes.set(this.#id, this)
    const statement = this.#id + [...types.columns.values()].map(({ type }) => type).join()
    if (statement !== this.#statement) {
      this.distrust()
      this.#equalLookups = 0
      this.suits.clear()
    }
    this.#types = types
    this.#statement = statement
    this.#equalLookups += 1
  }

  /** Call this if the table's types are not the remembered ones. Concurrent updates may all report the same change. */
  distrust(): void {
    if (this.trusted === undefined) return
    this.#equalLookups = 0
    this.#requiredLookups = Math.min(2 * this.#requiredLookups, LOOKUPS_MAX)
  }

  /** Returns whether the UPDATE for the remembered types may be prepared, and if so counts it towards the limit. */
  admitStatement(form: Form): boolean {
    const { statements } = this.#memory
    const statement = form + this.#statement
    if (statements.size < STATEMENTS_MAX) statements.add(statement)
    return statements.has(statement)
  }
}
