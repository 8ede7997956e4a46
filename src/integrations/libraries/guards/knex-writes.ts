/** Finds the statements that a callback sends past its `tx` on Knex. Each transaction has its own client, without these guards. */

import type { EventEmitter } from 'node:events'
import { textOf } from '../../../store/engine/driver-statement.ts'
import type { DialectName } from '../../../store/sql/dialect.ts'
import { fenceSqlite } from '../fences/sqlite-fence.ts'
import { wrap } from '../wrap-once.ts'
import { addRoot, holdIfWrite, originOn } from './outside-writes.ts'
import { guardPgLender } from './pg-writes.ts'
import { refusalOf } from './stray-statements.ts'

interface Builder {
  /** Set by `connection(…)`, which may name the connection of `tx`. */
  readonly _connection?: unknown
  toSQL(): object | object[]
}

export function guardKnex(root: object, client: object, database: DialectName): void {
  const roots = addRoot(client, root)
  if (roots === undefined) return
  wrap(client, 'runner', (call, self, given) => {
    const runner = call(self, given) as object
    const builder = given[0] as Builder
    const origin = originOn(roots)
    if (origin !== undefined && builder._connection === undefined)
      wrap(runner, 'run', async (run) => {
        const text = [builder.toSQL()].flat().map(textOf).join(';\n')
        return holdIfWrite(origin, text, () => run(runner, []) as Promise<unknown>)
      })
    return runner
  })
  if (database === 'postgres') guardPgLender(client, 'acquireConnection', roots)
  else guardOnSqlite(client, roots)
}

function guardOnSqlite(client: object, roots: ReadonlySet<object>): void {
  wrap(client, 'acquireConnection', async (call, self, given) => {
    const db = (await call(self, given)) as object
    fenceSqlite(db, roots)
    return db
  })
  // The transaction gets the connection after the callback's own has ended, so its writes need not wait.
  wrap(client, 'transaction', (call, self, given) => {
    const origin = originOn(roots)
    const transaction = call(self, given) as EventEmitter
    if (origin !== undefined)
      transaction.prependListener('query', (statement) => {
        const refusal = refusalOf(origin, textOf(statement))
        if (refusal !== undefined) throw refusal
      })
    return transaction
  })
}
