/**
 * Runs statements on postgres.js, and ends two-phase commit branches on it. Its SQL does not go through a
 * `CommitGate`. See branch-end.ts.
 */

import type { AdapterResult, AdapterStatement } from '../../api/adapter/adapter.ts'
import { HoldfastError } from '../../core/errors/errors.ts'
import { sharedByCopies } from '../../store/engine/shared-by-copies.ts'
import { isBranchEnd } from '../../store/orm/branch-end.ts'
import { transactionEndedError } from '../../store/orm/gate.ts'
import { type Method, membersOf } from '../../store/orm/members.ts'

const library = 'postgres.js'

/** The members of `sql`, of a transaction and of a savepoint. */
interface Scope {
  unsafe(text: string, values?: unknown[]): Query
  file: Method<Query>
  savepoint?: Method<Promise<unknown>>
  begin?: Method<Promise<unknown>>
}

export interface PostgresJs extends Scope {
  readonly options: {
    readonly max?: number
    readonly transform: { readonly column: { readonly from?: unknown } }
  }
}

interface Query extends PromiseLike<object[] & { readonly count: number }> {
  /** Sends the query. Each transaction and savepoint has its own handler. */
  readonly handler: object
  strings: string[]
  args: unknown[]
  run(): unknown
  reject(error: unknown): void
}

/** @throws UNSUPPORTED for postgres.js 3, which sends the statements of a transaction even after its end */
export function postgresJsOf(given: object): PostgresJs {
  if (!('batch' in given))
    throw new HoldfastError('UNSUPPORTED', {
      reason:
        'postgres.js 3 sends statements even after their transaction has ended; run "npm install postgres@4", or use pg',
    })
  const sql = membersOf<PostgresJs>(library, given, {
    unsafe: 'function',
    file: 'function',
    options: 'object',
  })
  // This empty query is only inspected. It is never sent, because nothing awaits it.
  membersOf<Omit<Query, 'then'>>(library, sql.unsafe(''), {
    handler: 'function',
    strings: 'object',
    args: 'object',
    run: 'function',
    reject: 'function',
  })
  return sql
}

export async function queryPostgresJs(
  root: PostgresJs,
  tx: unknown,
  { text, values }: AdapterStatement,
): Promise<AdapterResult> {
  const result = await (tx as Scope).unsafe(text, values)
  if (!root.options.transform.column.from) return { rows: [...result], rowCount: result.count }
  // Restore snake_case column names, which a transform such as `postgres.camel` has changed.
  const toSnake = (name: string) =>
    name
      .replace(/(?<!^)[A-Z]/g, '_$&')
      .replaceAll('-', '_')
      .toLowerCase()
  const rename = (row: object) =>
    Object.fromEntries(Object.entries(row).map(([name, value]) => [toSnake(name), value]))
  return { rows: [...result].map(rename), rowCount: result.count }
}

/** The `sql` objects (scopes) of one transaction and of its savepoints. */
interface Scopes {
  readonly all: Scope[]
  readonly runningSavepoints: Set<Promise<unknown>>
  readonly onFailure: (error: unknown) => void
}

/** The scopes of two-phase commit branches that are ending, and the query handlers of those scopes. */
const ending = sharedByCopies('postgresJs.ending', () => new WeakSet<object>())
/** Each key is a scope or its query handler. */
const scopesOf = sharedByCopies('postgresJs.scopesOf', () => new WeakMap<object, Scopes>())
const queryClasses = sharedByCopies('postgresJs.queryClasses', () => new WeakSet<object>())

/**
 * Tracks open savepoints. postgres.js sends their ROLLBACK TO in a way that Holdfast cannot intercept, so a
 * two-phase branch must wait for them before it ends. Also reports the error of each query to `onFailure`.
 */
export function trackSavepoints<Tx extends object>(tx: Tx, onFailure: Scopes['onFailure']): Tx {
  if (!scopesOf.has(tx)) track(tx as Scope, { all: [], runningSavepoints: new Set(), onFailure })
  return tx
}

function track(tx: Scope, scopes: Scopes): Scope {
  const example = tx.unsafe('')
  guardQueries(Object.getPrototypeOf(example))
  scopesOf.set(tx, scopes).set(example.handler, scopes)
  scopes.all.push(tx)
  guardFiles(tx)
  const tracking = (work: unknown) =>
    typeof work === 'function' ? (inner: Scope) => work(track(inner, scopes)) : work
  for (const method of ['savepoint', 'begin'] as const) {
    const original = tx[method]
    if (original === undefined) continue
    tx[method] = (...given: unknown[]) => {
      if (ending.has(tx)) return Promise.reject(transactionEndedError())
      const running = original.apply(tx, given.map(tracking))
      scopes.runningSavepoints.add(running)
      return running.finally(() => scopes.runningSavepoints.delete(running))
    }
  }
  return tx
}

export async function endBranchOfPostgresJs(tx: object): Promise<void> {
  const { all, runningSavepoints } = scopesOf.get(tx) as Scopes
  endScope(tx as Scope)
  while (runningSavepoints.size > 0) await Promise.allSettled(runningSavepoints)
  for (const scope of all) endScope(scope)
}

function endScope(tx: Scope): void {
  ending.add(tx).add(tx.unsafe('').handler)
}

/**
 * Keeps a late `sql.file` from running after its transaction. Once postgres.js has read the file, it sets the
 * query's text and sends it, which Holdfast cannot prevent. So if the transaction has ended during the read,
 * the text is replaced with an empty string, and the query is rejected.
 */
function guardFiles(tx: Scope): void {
  const { file } = tx
  tx.file = (...given: unknown[]) => {
    const query = file(...given)
    let { strings } = query
    return Object.defineProperty(query, 'strings', {
      get: () => strings,
      set(read: string[]) {
        strings = read
        if (!ending.has(tx)) return
        strings = ['']
        query.args = []
        query.reject(transactionEndedError())
      },
    })
  }
}

function guardQueries(prototype: Query): void {
  if (queryClasses.has(prototype)) return
  queryClasses.add(prototype)
  const { run, reject } = prototype
  prototype.reject = function (this: Query, error) {
    scopesOf.get(this.handler)?.onFailure(error)
    reject.call(this, error)
  }
  prototype.run = function (this: Query) {
    const isRefused = ending.has(this.handler) && !isBranchEnd(this.strings[0])
    return isRefused ? this.reject(transactionEndedError()) : run.call(this)
  }
}
