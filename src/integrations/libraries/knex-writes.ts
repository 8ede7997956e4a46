/** Finds the writes that a callback makes past its `tx` on Knex. Each transaction has its own client, without these guards. */

import type { EventEmitter } from 'node:events'
import { addRoot, callbackOn, refusalOf } from './outside-writes.ts'
import { lostLock, staleWriteError } from './unfenced-writes.ts'
import { wrap } from './wrap-once.ts'

interface Builder {
  /** Set by `connection(…)`, which may name the connection of `tx`. */
  readonly _connection?: unknown
  toSQL(): object | object[]
}

export function guardKnex(root: object, client: object): void {
  const roots = addRoot(client, root)
  if (roots === undefined) return
  // Check before Knex waits for a connection, because the callback holds the only one on SQLite.
  wrap(client, 'runner', (call, self, given) => {
    const runner = call(self, given) as object
    const builder = given[0] as Builder
    const scope = callbackOn(roots)
    if ((scope ?? lostLock()) !== undefined && builder._connection === undefined)
      wrap(runner, 'run', async (run) => {
        const refusal = [builder.toSQL()]
          .flat()
          .map((statement) => refusalOf(scope, statement) ?? staleWriteError(statement))
          .find(Boolean)
        if (refusal !== undefined) throw refusal
        return run(runner, [])
      })
    return runner
  })
  wrap(client, 'transaction', (call, self, given) => {
    const scope = callbackOn(roots)
    const transaction = call(self, given) as EventEmitter
    if (scope !== undefined)
      transaction.prependListener('query', (statement) => {
        const refusal = refusalOf(scope, statement)
        if (refusal !== undefined) throw refusal
      })
    return transaction
  })
}
