/**
 * Holds a stray write of Prisma 8 back before it takes a client of the pool. The guard of the pool would see it only
 * afterwards, so a logger's writes could fill the pool, and block a read that their callback waits for.
 */
import { type Method, membersOf } from '../../../store/orm/members.ts'
import { isWrite } from '../../../store/sql/is-write.ts'
import { forbidsWrites } from '../../../store/transaction/outside/outside-write.ts'
import type { Prisma8 } from '../prisma-8-transaction.ts'
import { wrap } from '../wrap-once.ts'
import { addRoot, holdIfWrite, originOn } from './outside-writes.ts'

/** Call it once Prisma has connected, because `runtime()` would make a later `db.connect()` throw. */
export function guardPrisma8(db: Prisma8): void {
  const driver = membersOf<{ execute: Method; query: Method }>('Prisma 8', Object(db.runtime()).driver, {
    execute: 'function',
    query: 'function',
  })
  const roots = addRoot(driver, db)
  if (roots === undefined) return
  const sqlOf = ([request]: unknown[]): unknown => Object(request).sql
  const isStray = (given: unknown[]) => forbidsWrites(originOn(roots)) && isWrite(sqlOf(given), 'postgres')

  wrap(driver, 'execute', (call, self, given) =>
    holdIfWrite(originOn(roots), sqlOf(given), () => call(self, given) as Promise<unknown>),
  )
  // Without a result from `queryAll`, Prisma calls `query`.
  wrap(driver, 'queryAll', (call, self, given) => (isStray(given) ? undefined : call(self, given)))
  wrap(driver, 'query', (call, self, given) => {
    const send = () => call(self, given) as AsyncIterable<unknown>
    if (!isStray(given)) return send()
    const origin = originOn(roots)
    return (async function* () {
      yield* await holdIfWrite(origin, sqlOf(given), () => Array.fromAsync(send()))
    })()
  })
}
