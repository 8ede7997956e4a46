/** Ends a branch of a two-phase commit on postgres.js, whose SQL no gate sees. See branch-end.ts. */
import { isBranchEnd } from '../../store/orm/branch-end.ts'
import { transactionEndedError } from '../../store/orm/gate.ts'
import type { Foreign } from '../../store/orm/watch.ts'

/** A transaction with its savepoints. Each of them is a scope, and has a handler to which its queries refer. */
interface Scopes {
  readonly all: Foreign[]
  readonly runningSavepoints: Set<Promise<unknown>>
}

/** Holds the scopes of each ending transaction, and their handlers. */
const ending = new WeakSet<object>()
const scopesOf = new WeakMap<object, Scopes>()
const queryClasses = new WeakSet<object>()

/** A savepoint sends its ROLLBACK TO directly. So a branch must wait for it. */
export function trackSavepoints(tx: Foreign): Foreign {
  return scopesOf.has(tx) ? tx : track(tx, { all: [], runningSavepoints: new Set() })
}

function track(tx: Foreign, scopes: Scopes): Foreign {
  scopesOf.set(tx, scopes)
  scopes.all.push(tx)
  guardFiles(tx)
  const tracking = (work: unknown) =>
    typeof work === 'function' ? (inner: Foreign) => work(track(inner, scopes)) : work
  for (const method of ['savepoint', 'begin']) {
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

export async function endBranchOfPostgresJs(tx: Foreign): Promise<void> {
  const { all, runningSavepoints } = scopesOf.get(tx) as Scopes
  endScope(tx)
  while (runningSavepoints.size > 0) await Promise.allSettled(runningSavepoints)
  for (const scope of all) endScope(scope)
}

function endScope(tx: Foreign): void {
  const example = tx.unsafe('') // a query is not sent until it is awaited
  ending.add(tx).add(example.handler)
  guardQueries(Object.getPrototypeOf(example))
}

/** `sql.file` sets the text of its query and sends it at once. It cannot be stopped, so a late query stays empty. */
function guardFiles(tx: Foreign): void {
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

function guardQueries(prototype: Foreign): void {
  if (queryClasses.has(prototype)) return
  queryClasses.add(prototype)
  const { run } = prototype
  prototype.run = function (this: Foreign) {
    const isRefused = ending.has(this.handler) && !isBranchEnd(this.strings[0])
    return isRefused ? this.reject(transactionEndedError()) : run.call(this)
  }
}
