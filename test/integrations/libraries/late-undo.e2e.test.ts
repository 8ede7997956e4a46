/** Work that a callback did not await can undo writes after the callback has returned. */
import { failpoints } from 'holdfast/internal/testing'
import pg from 'pg'
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { z } from 'zod'
import type { Foreign } from '#support/foreign'
import { deferred } from '../../../src/core/time/deferred.ts'
import type { Library } from './libraries.ts'
import {
  type Connected,
  connect,
  createTables,
  freshPlace,
  hasServer,
  mustSharePool,
  needsPool,
  setups,
} from './setups.ts'

type Undo = (db: Library, tx: Foreign, wait: () => Promise<void>) => PromiseLike<unknown>

const UNDOS: Record<string, Undo> = {
  'a failed statement': (db, tx, wait) => wait().then(() => db.raw(tx, 'select * from missing')),
  'a ROLLBACK': (db, tx, wait) => wait().then(() => db.raw(tx, 'rollback')),
  'a failed nested transaction': (db, tx, wait) =>
    db.nested(tx, () => wait().then(() => Promise.reject(new Error('undone')))),
}

/** The nested transactions of a synchronous driver cannot wait, and Holdfast cannot see those of a custom adapter. */
const covered = setups.filter(
  ({ name, driver }) => name !== 'custom' && (driver !== 'sqlite' || !/^(sqlite|drizzle)/.test(name)),
)
const variants = covered.flatMap((setup) => {
  const options = ['default options']
  if (hasServer(setup)) options.push('the option transaction')
  // Also test Kysely and Prisma on a different pool than Holdfast's, where it cannot observe their
  // connections.
  if (hasServer(setup) && /^(kysely|prisma)$/.test(setup.name)) options.push('a separate pool')
  return options.map((option) => ({ ...setup, option }))
})

describe.each(variants)('$version $name on $driver with $option', (setup) => {
  let place: Awaited<ReturnType<typeof freshPlace>>
  let pool: pg.Pool | undefined
  let on: Connected

  beforeAll(async () => {
    place = await freshPlace(setup)
    if (setup.option === 'a separate pool')
      pool = new pg.Pool({ connectionString: place.at }).on('error', () => {})
    on = await connect(setup, place.at, 4, (db) =>
      setup.option === 'the option transaction'
        ? { transaction: (work) => db.transaction(work) }
        : { ...(pool && { pool }) },
    )
    await createTables(on)
  })
  afterAll(async () => {
    await on[Symbol.asyncDispose]()
    await pool?.end()
    await place[Symbol.asyncDispose]()
  })

  /** Starts `undo` without awaiting it, and lets it continue when Holdfast reaches `failpoint`. */
  async function forget(undo: Undo, tx: Foreign, failpoint: string): Promise<void> {
    const [waiting, reached] = [deferred<void>(), deferred<void>()]
    const wait = () => {
      waiting.resolve()
      return reached.promise
    }
    const forgotten = Promise.allSettled([undo(on.db, tx, wait)])
    await waiting.promise
    const finish = async () => {
      reached.resolve()
      await forgotten
    }
    const point = failpoints.arm(failpoint, finish, { times: 1 })
    onTestFinished(() => point.disarm())
  }

  it.each(Object.entries(UNDOS))(
    'commits a write and its idempotency record atomically after %s',
    async (name, undo) => {
      const pay = (also?: (tx: Foreign) => Promise<void>) =>
        on.hf.once({ scope: 'test', idempotencyKey: name }, async (tx) => {
          await on.mark(tx, name)
          await also?.(tx)
          return 'paid'
        })
      const [first] = await Promise.allSettled([pay((tx) => forget(undo, tx, 'store.commit.before'))])
      expect(await on.marks(name)).toEqual(first.status === 'fulfilled' ? [name] : [])
      expect([await pay(), await on.marks(name)]).toEqual(['paid', [name]])
    },
  )

  it('does not report success if a statement fails while COMMIT is in flight', async () => {
    // Without the `pool` option, Holdfast does not see the reply to COMMIT.
    const bare =
      needsPool(setup) && !mustSharePool(setup)
        ? on.db.connect({ ...on.options, pool: undefined })
        : undefined
    onTestFinished(() => bare?.close())
    for (const [i, hf] of [on.hf, ...(bare ? [bare] : [])].entries()) {
      for (const statementsBefore of [0, 1, 2, 3, 4]) {
        const name = `racing ${i} ${statementsBefore}`
        const failLater = async (tx: Foreign) => {
          for (let n = 0; n < statementsBefore; n++) await on.db.raw(tx, 'select 1')
          await on.db.raw(tx, 'select * from missing')
        }
        let forgotten: Promise<unknown> | undefined
        const [{ status }] = await Promise.allSettled([
          hf.transaction(async (tx) => {
            await on.mark(tx, name)
            forgotten = failLater(tx).catch(() => {})
          }),
        ])
        await forgotten
        expect(await on.marks(name)).toEqual(status === 'fulfilled' ? [name] : [])
      }
    }
  })

  if (setup.name === 'typeorm' && hasServer(setup))
    it('lets a hook before COMMIT recover from a failed nested transaction', async () => {
      const beforeTransactionCommit = ({ manager }: Foreign) =>
        manager.transaction((inner: Foreign) => inner.query('select * from missing')).catch(() => {})
      const { subscribers } = on.db.root.dataSource ?? on.db.root.connection
      subscribers.push({ beforeTransactionCommit })
      onTestFinished(() => void subscribers.pop())
      await on.hf.transaction((tx) => on.mark(tx, 'hook'))
      expect(await on.marks('hook')).toEqual(['hook'])
    })

  it.each(['returns', 'throws'])(
    'does not leave the transaction open if its callback %s before a nested transaction has finished',
    async (how) => {
      const [opened, ended] = [deferred<void>(), deferred<void>()]
      let forgotten: Promise<unknown> | undefined
      const [outer] = await Promise.allSettled([
        on.hf.transaction(async (tx) => {
          await on.mark(tx, how)
          const wait = () => {
            opened.resolve()
            return ended.promise
          }
          forgotten = Promise.allSettled([on.db.nested(tx, wait)])
          await opened.promise
          if (how === 'throws') throw new Error('undone')
        }),
      ])
      ended.resolve()
      await forgotten
      // If the transaction were still open, the next one on its connection would decide its outcome.
      const next = on.hf.transaction(async (tx) => {
        await on.mark(tx, 'next')
        if (outer.status === 'fulfilled') throw new Error('undone')
      })
      await (outer.status === 'fulfilled' ? expect(next).rejects.toThrow('undone') : next)
      expect(await on.marks(how)).toEqual(outer.status === 'fulfilled' ? [how] : [])
    },
  )

  it('commits an order and its event atomically if an earlier nested transaction fails late', async () => {
    const topic = on.hf.topic('orders', { events: { placed: z.null(), paid: z.null() }, key: () => 'k' })
    const consumer = topic.consumer(
      'shop',
      {
        async placed(tx, _, { attempt }) {
          await on.mark(tx, 'order')
          if (attempt === 1)
            await forget(UNDOS['a failed nested transaction'] as Undo, tx, 'inbox.handle.worked')
          await topic.publish(tx, 'paid', null)
        },
        paid: (tx) => on.mark(tx, 'order paid'),
      },
      { retry: { initialDelayMs: 1 } },
    )
    await on.hf.transaction((tx) => topic.publish(tx, 'placed', null))
    await on.hf.worker([consumer]).drain()
    expect(await on.marks('order%')).toEqual(['order', 'order paid'])
  })
})
