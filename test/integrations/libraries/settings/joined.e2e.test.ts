/** The `transaction` option joins an open transaction, which the application ends while callbacks may still run. */
import { setImmediate as nextTurn } from 'node:timers/promises'
import type { Holdfast } from 'holdfast'
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import type { Foreign } from '#support/foreign'
import { deferred } from '../../../../src/core/time/deferred.ts'
import { type Connected, connect, createTables, freshPlace, hasServer, setups } from '../setups.ts'

const undo = new Error('undo')
// Holdfast cannot see the COMMIT of a custom adapter.
const guarded = setups.filter((setup) => hasServer(setup) && setup.name !== 'custom')

describe.each(guarded)('$version $name on $driver', (setup) => {
  let place: Awaited<ReturnType<typeof freshPlace>>
  let on: Connected
  let joined: Holdfast<Foreign>
  let outer: Foreign
  beforeAll(async () => {
    place = await freshPlace(setup)
    on = await connect(setup, place.at, 4)
    await createTables(on)
    joined = on.db.connect({ ...on.options, transaction: (work) => work(outer) })
    await joined.migrate()
  })
  beforeEach(async () => void (await on.db.raw(on.db.root, 'delete from marks')))
  afterAll(async () => {
    await joined.close()
    await on[Symbol.asyncDispose]()
    await place[Symbol.asyncDispose]()
  })

  const inOuter = async (work: () => Promise<unknown>) =>
    on.db.transaction((tx) => {
      outer = tx
      return work()
    })

  it('commits two callbacks that start together', async () => {
    await inOuter(() => Promise.all(['a', 'b'].map((name) => joined.transaction((tx) => on.mark(tx, name)))))
    expect(await on.marks()).toEqual(['a', 'b'])
  })

  it.each<[string, (begun: Promise<void>) => Promise<unknown>, string]>([
    ['the outer code fails', (begun) => begun.then(() => Promise.reject(undo)), 'undo'],
    [
      'another callback fails',
      (begun) => joined.transaction(() => begun.then(() => Promise.reject(undo))),
      'undo',
    ],
    [
      'another callback is rejected',
      (begun) => begun.then(() => joined.transaction(() => {})),
      'for each call',
    ],
    ['the outer code returns', (begun) => begun, 'await the call'],
  ])('rolls everything back if a callback still runs when %s', async (_, meanwhile, message) => {
    const begun = deferred<void>()
    const returned = deferred<void>()
    let inner: Promise<unknown> | undefined
    const ended = inOuter(() => {
      inner = Promise.allSettled([
        joined.transaction(async (tx) => {
          await on.mark(tx, 'early')
          begun.resolve()
          await returned.promise
          await nextTurn()
          await on.mark(tx, 'late')
        }),
      ])
      return meanwhile(begun.promise).finally(returned.resolve)
    })
    await expect(ended).rejects.toThrow(message)
    expect(await inner).toMatchObject([{ status: 'rejected' }])
    await on.db.transaction((tx) => on.mark(tx, 'next'))
    expect(await on.marks()).toEqual(['next'])
    const open =
      "select pid from pg_stat_activity where datname = current_database() and state like 'idle in%'"
    expect(await on.read(open)).toEqual([])
  })

  it('still rejects a ROLLBACK that the callback itself sends', async () => {
    const ended = inOuter(() => joined.transaction((tx) => on.db.raw(tx, 'rollback')))
    const error: Foreign = await ended.catch((reason) => reason)
    // Some libraries wrap the error, and Holdfast detects Prisma's raw SQL only afterwards.
    if (setup.name === 'prisma') expect(error.code).toBe('TRANSACTION_ENDED')
    else expect(`${error} ${error.cause}`).toContain('cannot commit or roll back')
  })
})
