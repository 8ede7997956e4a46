/**
 * Fences the writes of Prisma 7 outside its interactive transactions. The fence of its pool would not do, because that pool may be
 * hidden, and because Prisma sends the batches of all requests in the async context of the first.
 */
import type { Method } from '../../../store/orm/members.ts'
import { hasLocks, keepingLocks, runUnguarded } from '../../../store/transaction/guards/guard-context.ts'
import { runSteps } from '../../../store/transaction/steps.ts'
import { idOf, type PrismaHandle, type PrismaRequest } from '../prisma-transaction.ts'
import { wrap } from '../wrap-once.ts'
import { type FencedWrite, sendFenced } from './write-fence.ts'

export interface PrismaClient extends PrismaHandle {
  $transaction: Method<Promise<unknown>>
}

/** A single write has no timeout in Prisma. A longer delay would overflow its timer. */
const UNLIMITED = { maxWait: 2 ** 31 - 1, timeout: 2 ** 31 - 1 }

/** Puts the checks at the start of `$transaction([…])`. */
export function fencePrismaBatches(client: PrismaClient, roots: ReadonlySet<object>): void {
  wrap(client, '$transaction', (call, self, [list, ...rest]) => {
    const prisma = self as PrismaClient
    if (!Array.isArray(list) || !hasLocks() || idOf(prisma) !== undefined) return call(self, [list, ...rest])
    return fenced(roots, {
      async together(checks) {
        const first = checks.map(({ text, values }) => client.$executeRawUnsafe(text, ...values))
        const results = await runUnguarded(
          () => call(self, [[...first, ...list], ...rest]) as Promise<unknown[]>,
        )
        return results.slice(first.length)
      },
    })
  })
}

/** Sends a write in an interactive transaction that begins with the checks. */
export function sendFencedRequest(
  client: PrismaClient,
  roots: ReadonlySet<object>,
  request: PrismaRequest,
  send: (request: PrismaRequest) => Promise<unknown>,
): Promise<unknown> {
  const run = async (on: PrismaHandle, checks: Parameters<FencedWrite<unknown>['together']>[0]) => {
    for (const { text, values } of checks) await on.$executeRawUnsafe(text, ...values)
  }
  return fenced(roots, {
    together: (checks) =>
      runUnguarded(() =>
        client.$transaction(async (tx: PrismaHandle) => {
          await run(tx, checks)
          return send({ ...request, transaction: { kind: 'itx', id: idOf(tx) as string } })
        }, UNLIMITED),
      ),
    apart: (checks) => runUnguarded(() => run(client, checks).then(() => send(request))),
  })
}

function fenced<T>(roots: ReadonlySet<object>, write: FencedWrite<T>): Promise<T> {
  return keepingLocks(async () => runSteps(sendFenced(roots, write)))
}
