/**
 * Finds the statements that a callback sends through the client of Prisma 7, or in its own `$transaction`.
 *
 * On SQLite, it also protects the writes of other requests. Prisma has one connection there, so a write outside any
 * transaction would become part of the one that Holdfast has open, and be rolled back with it. They take turns instead.
 */

import { setImmediate } from 'node:timers/promises'
import { isOpening } from '../../../api/adapter/begin-settings.ts'
import { engineOf } from '../../../store/orm/engine-of.ts'
import { type Method, membersOf } from '../../../store/orm/members.ts'
import { isInOwnCallback } from '../../../store/orm/own-transactions.ts'
import { isWrite } from '../../../store/sql/is-write.ts'
import { enclosingScopes, noteStatement } from '../../../store/transaction/enclosing-scope.ts'
import { hasLocks, runUnguarded } from '../../../store/transaction/guards/guard-context.ts'
import { forbidsWrites, holdWrite, type Origin } from '../../../store/transaction/outside/outside-write.ts'
import { fencePrismaBatches, type PrismaClient, sendFencedRequest } from '../fences/prisma-fence.ts'
import { needsFence } from '../fences/write-fence.ts'
import { watchOwnTransactions } from '../own-transactions.ts'
import { idOf, type PrismaHandle, type PrismaRequest } from '../prisma-transaction.ts'
import { wrap } from '../wrap-once.ts'
import { addRoot, originOn } from './outside-writes.ts'
import { isTrialStatement, sendPast, strayWriteError } from './stray-statements.ts'

const MODEL_WRITE = /^(?:create|update|upsert|delete)/

export function guardPrisma(root: PrismaHandle, database: 'postgres' | 'sqlite'): void {
  // This is the base client, from which each `tx` and each result of `$extends` inherit.
  const client = membersOf<{ $transaction: Method }>('Prisma', Reflect.get(root, '_originalClient'), {
    $transaction: 'function',
  })
  const roots = addRoot(client, root)
  if (roots === undefined) return
  watchOwnTransactions(client, '$transaction')
  fencePrismaBatches(client as PrismaClient, roots)
  /** The open transactions that callbacks have begun, by their ids. */
  const opened = new Map<string | undefined, { readonly origin: Origin; readonly tx: PrismaHandle }>()
  const inTurn = database === 'sqlite' ? takingTurns() : undefined

  wrap(client, '$transaction', (call, self, [work, ...rest]) => {
    const isNested = idOf(self as PrismaHandle) !== undefined
    if (inTurn !== undefined && isOpening() && !isNested) return inTurn(() => call(self, [work, ...rest]))
    const origin = isNested ? undefined : originOn(roots)
    if (origin === undefined || typeof work !== 'function') return call(self, [work, ...rest])
    let id: string | undefined
    const marking = (tx: PrismaHandle) => {
      id = idOf(tx)
      opened.set(id, { origin, tx })
      return work(tx)
    }
    return (call(self, [marking, ...rest]) as Promise<unknown>).finally(() => opened.delete(id))
  })

  /** A write of the code that has the connection must not wait for it. */
  const hasConnection = () =>
    enclosingScopes().some(({ store }) => roots.has(engineOf(store).library?.root as object)) ||
    isInOwnCallback((tx) => (tx as PrismaHandle)._engine === root._engine)

  function send(
    request: PrismaRequest,
    unfenced: (request: PrismaRequest) => Promise<unknown>,
  ): Promise<unknown> {
    const { action, transaction } = request
    // On SQLite, such a write joins the caller's transaction, which has its fence.
    const isAlone = transaction === undefined && !(inTurn !== undefined && hasConnection())
    const isFenced =
      isAlone && hasLocks() && (MODEL_WRITE.test(action) || needsFence(textOf(request), database))
    const direct = () =>
      isFenced
        ? sendFencedRequest(client as PrismaClient, roots as Set<object>, request, unfenced)
        : runUnguarded(() => unfenced(request))
    const waits = inTurn !== undefined && isAlone && (action === 'executeRaw' || writes(request, database))
    return waits ? inTurn(direct) : direct()
  }

  wrap(root._requestHandler, 'request', (call, self, given) => {
    const request = given[0] as PrismaRequest
    const { kind, id } = request.transaction ?? {}
    const sendNow = () => send(request, (sent) => call(self, [sent]) as Promise<unknown>)
    const own = kind === 'itx' ? opened.get(id) : undefined
    const origin = kind === 'itx' ? own?.origin : originOn(roots)
    noteStatement()
    if (!forbidsWrites(origin) || isTrialStatement(textOf(request))) return sendNow()
    const refusal = writes(request, database)
      ? strayWriteError(origin, undefined, nameOf(request))
      : undefined
    if (kind === 'batch') return sendWithBatch(origin, id, refusal, sendNow)
    if (refusal !== undefined) return holdWrite(origin, refusal, sendNow)
    // Outside a transaction, the guard of Prisma's pool finds a function that writes.
    if (own === undefined) return sendNow()
    const run = async (text: string) => (await own.tx.$queryRawUnsafe(text)).length
    return sendPast(origin, textOf(request), {
      send: sendNow,
      borrow: (use) => use({ isIdle: false, send: sendNow, run }),
    })
  })
}

function textOf({ protocolQuery }: PrismaRequest): unknown {
  return protocolQuery.query.arguments?.query
}

function writes(request: PrismaRequest, database: 'postgres' | 'sqlite'): boolean {
  return MODEL_WRITE.test(request.action) || isWrite(textOf(request), database)
}

/** The error for the first write of each batch whose requests are arriving. */
const batches = new Map<unknown, Error>()

/** The requests of `$transaction([…])` form one transaction only if they go out in the same tick, so all wait if one writes. */
async function sendWithBatch(
  origin: Origin,
  id: unknown,
  refusal: Error | undefined,
  send: () => Promise<unknown>,
): Promise<unknown> {
  if (refusal !== undefined) batches.getOrInsert(id, refusal)
  arrived ??= setImmediate().then(() => {
    const refusals = new Map(batches)
    batches.clear()
    arrived = undefined
    return refusals
  })
  const ofBatch = (await arrived).get(id)
  return ofBatch === undefined ? send() : holdWrite(origin, ofBatch, send)
}

let arrived: Promise<ReadonlyMap<unknown, Error>> | undefined

/** Prisma sends a query when it is awaited, in a later microtask, so no stack trace shows the line that wrote it. */
function nameOf({ clientMethod = 'a write', callsite }: PrismaRequest): string {
  const place = callsite?.getLocation()
  return place ? `${clientMethod} at ${place.fileName}:${place.lineNumber}` : clientMethod
}

function takingTurns(): (run: () => unknown) => Promise<unknown> {
  let last: Promise<unknown> = Promise.resolve()
  return (run) => {
    const running = last.then(run)
    last = running.catch(() => {})
    return running
  }
}
