/** Fences the statements on PGlite outside `db.transaction`. Its `sql` calls `query`. */
import { textOf } from '../../../store/engine/driver-statement.ts'
import { type Method, originalOf } from '../../../store/orm/members.ts'
import { wrap } from '../wrap-once.ts'
import { ConnectionFence } from './connection-fence.ts'

type Transaction = Record<'query' | 'exec', Method<Promise<unknown>>>

export function fencePglite(db: object, roots: ReadonlySet<object>): void {
  const query = originalOf(db, 'query')
  // Holdfast's wrappers would take the transaction of a single write for one of the application.
  const transaction: Method<Promise<unknown>> = Object.getPrototypeOf(db).transaction
  const fence = new ConnectionFence({
    dialect: 'postgres',
    roots,
    async run(statements) {
      for (const { text, values } of statements) await query(db, [text, values])
    },
  })
  for (const method of ['query', 'exec'] as const)
    wrap(db, method, (call, self, given) => {
      const text = textOf(given[0])
      const send = () => call(self, given)
      if (!fence.concerns(text)) return send()
      return Promise.try(() =>
        fence.send(text, {
          send,
          // Unlike BEGIN, this keeps other callers out of the only session.
          sendAfter: (checks) =>
            transaction.call(db, async (tx: Transaction) => {
              for (const { text, values } of checks) await tx.query(text, values)
              return tx[method](...given)
            }),
        }),
      )
    })
}
