/**
 * Finds the statements that a callback sends past its `tx` on Kysely. `withSchema` and similar calls copy the executor, even
 * before `holdfast(db)`, so the guards are on its class. All executors of one Kysely share their `adapter`.
 */
import { textOf } from '../../../store/engine/driver-statement.ts'
import { sharedByCopies } from '../../../store/engine/shared-by-copies.ts'
import type { Method } from '../../../store/orm/members.ts'
import type { DialectName } from '../../../store/sql/dialect.ts'
import { keepingLocks } from '../../../store/transaction/guards/guard-context.ts'
import type { Origin } from '../../../store/transaction/outside/outside-write.ts'
import { fenceKyselyConnection } from '../fences/kysely-fence.ts'
import { watchManualTransactions } from '../fences/manual-transactions.ts'
import { COPYING, compiled, type KyselyHandle } from '../kysely-transaction.ts'
import { watchOwnTransactions } from '../own-transactions.ts'
import { wrapOnce } from '../wrap-once.ts'
import { addRoot, originOn, rootsOf } from './outside-writes.ts'
import { besideLentClients } from './pg-writes.ts'
import { refusalOf, sendPast } from './stray-statements.ts'

const OPENED_BY = Symbol.for('holdfast.kysely.openedBy')

interface Executor {
  readonly adapter: object
  /** Set if the executor has its own connection. It is null if that was taken outside any callback. */
  [OPENED_BY]?: Origin | null
  provideConnection<T>(use: (connection: KyselyConnection) => Promise<T>): Promise<T>
  withConnectionProvider(provider: Pick<Executor, 'provideConnection'>): Executor
}

interface KyselyConnection {
  executeQuery(query: object): Promise<{ readonly rows: readonly unknown[] }>
}

const dialects = sharedByCopies('kysely.dialects', () => new WeakMap<object, DialectName>())

export function guardKyselyWrites(root: object, db: KyselyHandle, dialect: DialectName): void {
  const executor = db.getExecutor()
  if (addRoot(executor.adapter, root) === undefined) return
  const executors = Object.getPrototypeOf(executor)
  dialects.set(executor.adapter, dialect)
  wrapOnce('fence', executors, 'provideConnection', (call, self, [use, ...rest]) => {
    const { adapter, [OPENED_BY]: opener } = self as Executor
    const roots = opener === undefined ? rootsOf.get(adapter) : undefined
    if (roots === undefined) return call(self, [use, ...rest])
    async function fenced(connection: object): Promise<unknown> {
      const fence = fenceKyselyConnection(
        connection,
        dialects.get(adapter) as DialectName,
        roots as Set<object>,
      )
      try {
        return await (use as Method)(connection)
      } finally {
        // On SQLite, a BEGIN outlasts this call, because all statements get the same connection.
        if (dialects.get(adapter) === 'postgres') fence.reset()
      }
    }
    return call(self, [fenced, ...rest])
  })
  wrapOnce('outside writes', executors, 'executeQuery', (call, self, given) =>
    executeQuery(self as Executor, textOf(given[0]), (on) => call(on, given) as Promise<unknown>),
  )
  wrapOnce('outside writes', executors, 'stream', (call, self, given) => {
    const refusal = refusalOf(bypassedBy(self), textOf(given[0]))
    if (refusal !== undefined) throw refusal
    return call(self, given)
  })
  wrapOnce('outside writes', executors, 'withConnectionProvider', (call, self, given) =>
    Object.assign(call(self, given) as Executor, { [OPENED_BY]: bypassedBy(self) ?? null }),
  )
  for (const method of COPYING)
    wrapOnce('outside writes', executors, method, (call, self, given) =>
      Object.assign(call(self, given) as Executor, { [OPENED_BY]: (self as Executor)[OPENED_BY] }),
    )
}

function executeQuery(
  executor: Executor,
  text: unknown,
  sendOn: (executor: Executor) => Promise<unknown>,
): Promise<unknown> {
  const isRoot = executor[OPENED_BY] === undefined
  const origin = bypassedBy(executor)
  if (origin === undefined) return isRoot ? keepingLocks(() => sendOn(executor)) : sendOn(executor)
  return sendPast(origin, text, {
    send: () => (isRoot ? besideLentClients(() => sendOn(executor)) : sendOn(executor)),
    borrow: (use) =>
      executor.provideConnection((connection) =>
        use({
          isIdle: isRoot,
          send: () =>
            sendOn(executor.withConnectionProvider({ provideConnection: (run) => run(connection) })),
          run: async (own) => (await connection.executeQuery(compiled(own, []))).rows.length,
        }),
      ),
  })
}

function bypassedBy(executor: object): Origin | undefined {
  const { adapter, [OPENED_BY]: origin } = executor as Executor
  return origin === undefined ? originOn(rootsOf.get(adapter)) : (origin ?? undefined)
}

const readOnly = sharedByCopies('kysely.readOnly', () => new WeakSet<object>())

/** Tracks the application's own transactions. */
export function watchKyselyTransactions(db: { transaction(): object; startTransaction(): object }): void {
  const isReadOnly = (builder: object) => readOnly.has(builder)
  watchOwnTransactions(watchAccessMode(db.transaction()), 'execute', { isReadOnly })
  watchManualTransactions(watchAccessMode(db.startTransaction()), 'execute', isReadOnly)
}

/** A builder hides its options. Returns the prototype of `example`. */
function watchAccessMode(example: object): object {
  const builders = Object.getPrototypeOf(example)
  for (const method of ['setAccessMode', 'setIsolationLevel'])
    wrapOnce('own transactions', builders, method, (call, self, given) => {
      const copy = call(self, given) as object
      if (method === 'setAccessMode' ? given[0] === 'read only' : readOnly.has(self)) readOnly.add(copy)
      return copy
    })
  return builders
}
