/** Finds the statements that a callback sends past its `tx` on `pg`, whichever library has lent the client. */
import { expiryOf } from '../../../store/engine/deadline.ts'
import { isStream, textOf } from '../../../store/engine/driver-statement.ts'
import { sharedByCopies } from '../../../store/engine/shared-by-copies.ts'
import type { Method } from '../../../store/orm/members.ts'
import type { PgPoolLike } from '../../../store/postgres/postgres-client.ts'
import { urgentConnections } from '../../../store/postgres/postgres-urgent.ts'
import {
  callbackScopes,
  isBesideTransaction,
  runAsCallbackOf,
} from '../../../store/transaction/enclosing-scope.ts'
import { forbidsWrites, type Origin } from '../../../store/transaction/outside/outside-write.ts'
import { fencePgClient, fencePgPool } from '../fences/pg-fence.ts'
import { answer } from '../pg-calls.ts'
import { inOrder, queueOf } from '../statement-queue.ts'
import { isNew, wrap, wrapOnce } from '../wrap-once.ts'
import { addRoot, openedBy, originOn, rootsOf } from './outside-writes.ts'
import { type Connection, refusalOf, sendPast } from './stray-statements.ts'

interface Client {
  query: Method
  release(error?: unknown): void
  getTransactionStatus?(): string
}

type Send = (...given: unknown[]) => unknown

/** The clients that callbacks have asked for, and not released yet. Each may come to hold a write back. */
const lent = sharedByCopies('outsideWrites.lent', () => ({ count: 0 }))

/**
 * Sends a single statement for a callback. While clients are lent, it may use the pool's extra connection, because writes that
 * are held back could otherwise fill the pool, and wait for the callback that waits for this statement.
 */
export function besideLentClients<T>(send: () => T): T {
  const left = { scopes: [], holdsConnection: lent.count > 0, isLogger: false }
  return runAsCallbackOf(Object.assign([], { left }), send)
}

/** Guards only `pool.query`, for a library that may take a connection in the asynchronous context of another request. */
export function guardPgPoolQuery(root: object, pool: object): void {
  const roots = addRoot(pool, root)
  if (roots === undefined) return
  fencePgPool(pool, roots)
  wrap(pool, 'query', (call, self, given) => {
    const origin = originOn(roots)
    const refusal = isStream(given[0]) ? refusalOf(origin, textOf(given[0])) : undefined
    if (refusal !== undefined) throw refusal
    if (!forbidsWrites(origin) || isStream(given[0])) return callOutside(call, self, given)
    return answer(given, (statement) =>
      sendPast(origin, textOf(statement[0]), {
        send: async () => besideLentClients(() => call(self, statement)),
        async borrow(use) {
          const client = await besideLentClients(() => (pool as { connect(): Promise<Client> }).connect())
          return use(connectionOf((...values) => client.query(...values), statement, true)).finally(() =>
            client.release(),
          )
        },
      }),
    )
  })
  wrap(pool, 'connect', (call, self, given) => {
    if (!isBesideTransaction()) return call(self, given)
    // The callbacks that wait for `outside` may have filled the pool.
    const never = expiryOf(new AbortController().signal)
    const lending = runAsCallbackOf(undefined, () => urgentConnections(pool as PgPoolLike).connect(never))
    return answerConnect(lending, given[0])
  })
}

export function guardPgPool(root: object, pool: object): void {
  guardPgPoolQuery(root, pool)
  if (!isNew('outside writes', pool)) return
  ;(pool as PgPoolLike).on?.('acquire', (client: object) => void openedBy.delete(client))
  wrap(pool, 'connect', (call, self, given) => {
    const origin = originOn(rootsOf.get(pool))
    if (origin === undefined) return callOutside(call, self, given)
    lent.count += 1
    const lending = (callOutside(call, self, []) as Promise<Client>).then(
      (client) => releaseInOrder(guardPgClient(client, origin)),
      (error: unknown) => {
        lent.count -= 1
        throw error
      },
    )
    return answerConnect(lending, given[0])
  })
}

/** Guards a library's own pool, whose `method` resolves to a client of `pg`. */
export function guardPgLender(lender: object, method: string, roots: ReadonlySet<object>): void {
  wrap(lender, method, async (call, self, given) => {
    const origin = originOn(roots)
    const client = (await callOutside(call, self, given)) as Client
    fencePgClient(client, roots)
    if (origin !== undefined) return guardPgClient(client, origin)
    openedBy.delete(client)
    return client
  })
}

/**
 * A pool calls back in the asynchronous context of the code that has released or opened the connection, which may be another
 * request's callback. So its sockets get no context, and a callback gets that of its caller.
 */
function callOutside(
  call: (self: object, given: unknown[]) => unknown,
  self: object,
  given: unknown[],
): unknown {
  const scopes = callbackScopes()
  const callback = given.at(-1)
  if (typeof callback === 'function')
    given[given.length - 1] = (...answer: unknown[]) => runAsCallbackOf(scopes, () => callback(...answer))
  return runAsCallbackOf(scopes?.left && scopes, () => call(self, given))
}

function guardPgClient(client: Client, origin: Origin): Client {
  openedBy.set(client, origin)
  wrapOnce('outside writes', client, 'query', (call, self, given) => {
    const opener = openedBy.get(client)
    const queue = queueOf(client)
    if (!forbidsWrites(opener) && queue === undefined) return call(self, given)
    const send: Send = (...values) => call(self, values)
    if (!isStream(given[0]))
      return answer(given, (statement) =>
        inOrder(client, () =>
          sendPast(opener, textOf(statement[0]), {
            send: async () => send(...statement),
            borrow: (use) => use(connectionOf(send, statement, client.getTransactionStatus?.() === 'I')),
          }),
        ),
      )
    const refusal = refusalOf(opener, textOf(given[0]))
    if (refusal !== undefined) throw refusal
    void inOrder(client, async () => void send(...given))
    return given[0]
  })
  return client
}

/** A write that nobody awaits must not be sent after the pool has lent its client to somebody else. */
function releaseInOrder(client: Client): Client {
  const { release } = client
  let isReleased = false
  client.release = (error) => {
    if (!isReleased) lent.count -= 1
    isReleased = true
    const queue = queueOf(client)
    if (queue === undefined) release(error)
    else void queue.then(() => release(error))
  }
  return client
}

/** Answers in the form that the caller of a pool's `connect` expects. */
function answerConnect(lending: Promise<Pick<Client, 'release'>>, callback: unknown): unknown {
  if (typeof callback !== 'function') return lending
  return void lending.then(
    (client) => callback(undefined, client, client.release),
    (error) => callback(error, undefined, () => {}),
  )
}

function connectionOf(send: Send, statement: unknown[], isIdle: boolean): Connection<unknown> {
  return {
    isIdle,
    send: async () => send(...statement),
    run: async (text) => ((await send(text)) as { rows: unknown[] }).rows.length,
  }
}
