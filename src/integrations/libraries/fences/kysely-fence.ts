/** Fences the statements on the connections of Kysely, which hides its driver. */
import { textOf } from '../../../store/engine/driver-statement.ts'
import { sharedByCopies } from '../../../store/engine/shared-by-copies.ts'
import { originalOf } from '../../../store/orm/members.ts'
import type { DialectName } from '../../../store/sql/dialect.ts'
import { compiled } from '../kysely-transaction.ts'
import { wrap } from '../wrap-once.ts'
import { ConnectionFence } from './connection-fence.ts'

const fences = sharedByCopies('kyselyFences', () => new WeakMap<object, ConnectionFence>())

export function fenceKyselyConnection(
  connection: object,
  dialect: DialectName,
  roots: ReadonlySet<object>,
): ConnectionFence {
  return fences.getOrInsertComputed(connection, () => {
    const execute = originalOf(connection, 'executeQuery')
    const fence = new ConnectionFence({
      dialect,
      roots,
      async run(statements) {
        for (const { text, values } of statements) await execute(connection, [compiled(text, values)])
      },
    })
    wrap(connection, 'executeQuery', (call, self, given) => {
      const text = textOf(given[0])
      const send = () => call(self, given)
      return fence.concerns(text) ? Promise.try(() => fence.send(text, { send })) : send()
    })
    wrap(connection, 'streamQuery', (call, self, given) => {
      const text = textOf(given[0])
      if (fence.concerns(text)) fence.sendStream(text, () => {})
      return call(self, given)
    })
    return fence
  })
}
