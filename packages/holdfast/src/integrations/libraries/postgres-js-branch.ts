/** Ends a branch of a two-phase commit on postgres.js, whose SQL no gate sees. See branch-end.ts. */
import { isBranchEnd } from '../../store/orm/branch-end.ts'
import { transactionEndedError } from '../../store/orm/gate.ts'
import type { Foreign } from '../../store/orm/watch.ts'

/** Holds each ending transaction, and the handler to which its queries refer. */
const ending = new WeakSet<object>()
const savepointsOf = new WeakMap<object, Set<Promise<unknown>>>()
const queryClasses = new WeakSet<object>()

/** A savepoint has its own handler, and sends its ROLLBACK TO directly. So a branch must wait for it. */
export function trackSavepoints(tx: Foreign): Foreign {
  if (savepointsOf.has(tx)) return tx
  const savepoints = new Set<Promise<unknown>>()
  savepointsOf.set(tx, savepoints)
  for (const method of ['savepoint', 'begin']) {
    const original = tx[method]
    if (original === undefined) continue
    tx[method] = (...given: unknown[]) => {
      if (ending.has(tx)) return Promise.reject(transactionEndedError())
      const running = original.apply(tx, given)
      savepoints.add(running)
      return running.finally(() => savepoints.delete(running))
    }
  }
  return tx
}

export async function endBranchOfPostgresJs(tx: Foreign): Promise<void> {
  const example = tx.unsafe('') // a query is not sent until it is awaited
  ending.add(tx).add(example.handler)
  guardQueries(Object.getPrototypeOf(example))
  await Promise.allSettled(savepointsOf.get(tx) ?? [])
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
