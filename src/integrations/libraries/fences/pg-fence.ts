/** Fences the statements on the clients of `pg`, whichever library sends them. */
import type { EventEmitter } from 'node:events'
import { currentValues, runWithValues } from '../../../core/diagnostics/async-variable.ts'
import { isStream, textOf } from '../../../store/engine/driver-statement.ts'
import type { Statement } from '../../../store/engine/engine.ts'
import { sessionClients } from '../../../store/engine/session-clients.ts'
import { sharedByCopies } from '../../../store/engine/shared-by-copies.ts'
import { type Method, originalOf } from '../../../store/orm/members.ts'
import type { PgClientLike, PgPoolLike } from '../../../store/postgres/postgres-client.ts'
import { sendTogether, statementOfCall } from '../../../store/postgres/postgres-pipeline.ts'
import { keepingLocks } from '../../../store/transaction/guards/guard-context.ts'
import { answer } from '../pg-calls.ts'
import { isNew, wrap } from '../wrap-once.ts'
import { ConnectionFence } from './connection-fence.ts'

interface Client extends Partial<Pick<EventEmitter, 'once'>> {
  readonly readyForQuery?: boolean
  getTransactionStatus?(): string
}

type Plain = Pick<Statement, 'text' | 'values'>

const fences = sharedByCopies('pgFences', () => new WeakMap<object, ConnectionFence>())

export function fencePgPool(pool: object, roots: ReadonlySet<object>): void {
  if (!isNew('fence', pool)) return
  const events = pool as Partial<EventEmitter> & { readonly _clients?: readonly object[] }
  // Some may already be lent. The pool has no public list of them.
  for (const client of events._clients ?? []) fencePgClient(client, roots)
  events.on?.('acquire', (client: object) => {
    sessionClients.delete(client)
    fencePgClient(client, roots)
  })
  // A pool calls back in the async context of the code that has released the client.
  wrap(pool, 'connect', (call, self, given) => {
    const [callback, values] = [given[0], currentValues()]
    if (typeof callback !== 'function') return call(self, given)
    return call(self, [(...lent: unknown[]) => runWithValues(values, () => (callback as Method)(...lent))])
  })
  wrap(pool, 'query', (call, self, given) => keepingLocks(() => call(self, given)))
}

/** Call it whenever the client is lent, because its previous user may have left a transaction open. */
export function fencePgClient(client: Client, roots: ReadonlySet<object>): void {
  const known = fences.get(client)
  if (client.getTransactionStatus?.() === 'I' && !known?.isBusy) known?.reset()
  if (known !== undefined) return
  const original = originalOf(client, 'query')
  const query = (...given: unknown[]) => original(client, given) as Promise<unknown>
  const pipeline = (ahead: readonly Plain[], last: Parameters<typeof sendTogether>[2]) =>
    sendTogether({ Client: client.constructor } as PgPoolLike, { query } as PgClientLike, last, {
      before: undefined,
      ahead,
      after: undefined,
    })
  const fence = new ConnectionFence({
    dialect: 'postgres',
    roots,
    // The status is outdated while a statement is running.
    isInTransaction: () =>
      client.readyForQuery ? /[TE]/.test(client.getTransactionStatus?.() ?? '') : undefined,
    async run(statements) {
      const together = statements.length > 1 && pipeline(statements.slice(0, -1), statements.at(-1) as Plain)
      if (together) await together
      else for (const { text, values } of statements) await query(text, values)
    },
  })
  fences.set(client, fence)
  client.once?.('end', () => fence.reset())

  wrap(client, 'query', (_call, _self, given) => {
    const text = textOf(given[0])
    const isOwn = sessionClients.has(client)
    if (isOwn ? !fence.isBusy : !fence.concerns(text)) return query(...given)
    // The previous user has released the client without waiting for its write.
    if (isOwn) return fence.sendInTurn(() => query(...given))
    if (isStream(given[0])) {
      fence.sendStream(text, () => query(...given))
      return given[0]
    }
    return answer(given, (call) =>
      Promise.try(() =>
        fence.send(text, {
          send: () => query(...call),
          // Statements that share one Sync share a transaction.
          sendAfter(checks) {
            const statement = statementOfCall(call[0], call[1])
            return statement && pipeline(checks, statement)
          },
        }),
      ),
    )
  })
}
