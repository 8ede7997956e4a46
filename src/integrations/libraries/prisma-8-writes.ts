/** Finds the writes that a callback makes through the client of Prisma 8, or in its own `db.transaction`. */
import { sharedByCopies } from '../../store/engine/shared-by-copies.ts'
import { membersOf, originalOf } from '../../store/orm/members.ts'
import { follow, isNew, isWrite, noteWrite, watchWrites } from './outside-writes.ts'
import type { Prisma8 } from './prisma-8-transaction.ts'

const MODEL_WRITE = /^(?:create|update|upsert|delete)/

/** A model, such as `db.orm.public.User`, or a query that is derived from one. */
interface Collection {
  /** A private object that all collections of one `db` or one `tx` share. */
  readonly ctx: object
  create(): unknown
}

const rootsOfContext = sharedByCopies('prisma8.roots', () => new WeakMap<object, Prisma8>())

export function watchPrisma8Writes(db: Prisma8): void {
  watchWrites(db, db, ['transaction'])
  watchWrites(db, db.runtime(), ['execute', 'query'], (plan) => isWrite(db.toSql(plan).sql))
  const [model] = Object.entries(db.contract.domain.namespaces).flatMap(([namespace, { models }]) =>
    Object.keys(models)
      .slice(0, 1)
      .map((name) => db.orm[namespace]?.[name]),
  )
  if (model === undefined) return
  const collection = membersOf<Collection>('Prisma 8', model, { ctx: 'object', create: 'function' })
  rootsOfContext.set(collection.ctx, db)
  // Skip the application's own collection classes, which inherit from Prisma's.
  let prototype = Object.getPrototypeOf(collection)
  while ('create' in Object.getPrototypeOf(prototype)) prototype = Object.getPrototypeOf(prototype)
  if (isNew(prototype)) watchMethods(prototype)
}

function watchMethods(prototype: Record<string, unknown>): void {
  for (const method of Object.getOwnPropertyNames(prototype).filter((name) => MODEL_WRITE.test(name))) {
    const original = originalOf(prototype, method)
    prototype[method] = function (this: Collection, ...given: unknown[]) {
      const root = rootsOfContext.get(this.ctx)
      const write = root && noteWrite(root)
      return write === undefined ? original(this, given) : follow(write, original(this, given))
    }
  }
}
