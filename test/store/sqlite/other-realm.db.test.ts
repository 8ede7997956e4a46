/** Jest runs tests in another realm than Node's own modules, so there the errors of node:sqlite are no `instanceof Error`. */
import { DatabaseSync, StatementSync } from 'node:sqlite'
import { runInNewContext } from 'node:vm'
import { holdfast } from 'holdfast/sqlite'
import { expect, it, onTestFinished } from 'vitest'

function throwFromOtherRealm<Name extends string>(
  prototype: Record<Name, (...args: never[]) => unknown>,
  name: Name,
): void {
  const original = prototype[name]
  prototype[name] = function (this: unknown, ...args: never[]) {
    try {
      return original.apply(this, args)
    } catch (error) {
      throw Object.assign(runInNewContext('Error')((error as Error).message), error)
    }
  }
  onTestFinished(() => {
    prototype[name] = original
  })
}

it('recognizes the errors of node:sqlite if they come from another realm', async () => {
  throwFromOtherRealm(DatabaseSync.prototype, 'prepare')
  throwFromOtherRealm(StatementSync.prototype, 'run')
  const db = new DatabaseSync(':memory:')
  onTestFinished(() => db.close())
  const hf = holdfast(db)
  onTestFinished(() => hf.close())

  await hf.migrate()
  await hf.transaction((tx) => tx.execute('create table seat (name text primary key)'))
  const take = () => hf.transaction((tx) => tx.execute("insert into seat values ('1A')"))
  await take()
  await expect(take()).rejects.toMatchObject({ code: 'CONSTRAINT_VIOLATED' })
})
