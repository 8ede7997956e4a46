/**
 * Finds the writes that a callback makes through the Prisma client, or in its own `$transaction`.
 *
 * Prisma's promises are lazy. The application's call site is only on the stack when the promise is created.
 * But only the later request shows whether it runs at all, whether it writes, and in which transaction. An
 * asynchronous context therefore carries the call site to the request.
 */
import { AsyncVariable } from '../../core/diagnostics/async-variable.ts'
import { sharedByCopies } from '../../store/engine/shared-by-copies.ts'
import { membersOf, originalOf } from '../../store/orm/members.ts'
import { type CallInCallback, callInCallback, follow, isNew, isWrite, noteWrite } from './outside-writes.ts'
import { idOf, type PrismaHandle } from './prisma-transaction.ts'

const MODEL_WRITE = /^(?:create|update|upsert|delete)/

type Run = (transaction?: unknown) => unknown

/**
 * The base client, without any `$extends`. A `tx` inherits from it, but has its own `_createPrismaPromise`.
 */
interface OriginalClient {
  _createPrismaPromise(run: Run, operation?: unknown): unknown
  $transaction(...given: unknown[]): unknown
}

const calls = sharedByCopies('prisma.calls', () => new AsyncVariable<CallInCallback>())
/** Maps each base client to the clients, possibly extended, that were passed to `holdfast`. */
const rootsOfClient = sharedByCopies('prisma.roots', () => new WeakMap<object, Set<object>>())

export function watchPrismaWrites(root: PrismaHandle): void {
  const client = membersOf<OriginalClient>('Prisma', Reflect.get(root, '_originalClient'), {
    _createPrismaPromise: 'function',
    $transaction: 'function',
  })
  const roots = rootsOfClient.get(client) ?? new Set()
  rootsOfClient.set(client, roots.add(root))
  if (!isNew(client)) return

  /** Nested calls from an extension or a `$transaction` keep the call site of the outermost call. */
  function newCall(): CallInCallback | undefined {
    if (calls.get()?.scope.hasEnded === false) return undefined
    for (const one of roots) {
      const call = callInCallback(one)
      if (call !== undefined) return call
    }
    return undefined
  }

  const createPromise = client._createPrismaPromise
  client._createPrismaPromise = (run, operation) => {
    const call = newCall()
    return createPromise(call ? (transaction) => calls.run(call, run, transaction) : run, operation)
  }
  const transaction = originalOf(client, '$transaction')
  client.$transaction = function (this: unknown, ...given) {
    const call = newCall()
    return call ? calls.run(call, transaction, this, given) : transaction(this, given)
  }

  const handler = root._requestHandler
  const send = handler.request.bind(handler)
  handler.request = (request) => {
    const call = calls.get()
    if (call === undefined || call.scope.hasEnded) return send(request)
    const { action, transaction, protocolQuery } = request
    // A replica's `update` can run its callback in a transaction that Prisma has not opened.
    const tx = call.scope.handle as PrismaHandle | undefined
    const isOutside = tx === undefined || transaction?.id !== idOf(tx)
    const writes = MODEL_WRITE.test(action) || isWrite(protocolQuery.query.arguments?.query)
    const write = isOutside && writes ? noteWrite(root, call) : undefined
    return write === undefined ? send(request) : follow(write, send(request))
  }
}
