/** The conflicts of the version columns that Sequelize and MikroORM maintain themselves. */
import { createTwoPhase } from 'holdfast/two-phase'
import { expect, it } from 'vitest'
import { z } from 'zod'
import type { Foreign } from '#support/foreign'
import { loader, type Work } from './libraries.ts'
import { connect, freshPlace, setups } from './setups.ts'

const ONCE = { retry: { maxAttempts: 1 } }
const versioned = setups.filter(({ name }) => name === 'sequelize' || name === 'mikro-orm')

it.each(versioned)(
  "$version $name on $driver retries the transaction after the library's own version conflict",
  async (setup) => {
    await using place = await freshPlace(setup)
    await using on = await connect(setup, place.at, 4)
    const { hf, db } = on
    await hf.migrate()
    await db.raw(db.root, 'create table stock (id integer primary key, items integer, version integer)')
    await db.raw(db.root, 'insert into stock values (1, 100, 1)')

    /** Counts the runs of work whose first two runs conflict, and the items that it has taken. */
    async function outcomeOf(run: (take: Work) => Promise<unknown>) {
      await db.raw(db.root, 'update stock set items = 100')
      let runs = 0
      await run((tx) =>
        db.takeFromStock?.(tx, () => ++runs <= 2 && db.raw(tx, 'update stock set version = version + 1')),
      )
      const [{ items }] = await on.read('select items from stock')
      return { runs, taken: 100 - Number(items) }
    }
    async function runSaga(name: string, code: (s: Foreign) => Promise<unknown>): Promise<void> {
      const saga = hf.saga(name, code)
      await saga.start(hf, undefined)
      await hf.worker([saga]).drain()
    }

    const callers: Record<string, (take: Work) => Promise<unknown>> = {
      step: (take) => runSaga('step', (s) => s.transaction('take', take, ONCE)),
      async 'job that wraps the error'(take) {
        async function wrapping(tx: Foreign): Promise<void> {
          try {
            await take(tx)
            await tx.flush?.()
          } catch (cause) {
            throw new Error('could not take an item', { cause })
          }
        }
        const job = hf.job('job', (_: undefined, { transaction }) => transaction('take', wrapping), ONCE)
        await job.start(hf, undefined)
        await hf.worker([job]).drain()
      },
      async handler(take) {
        const topic = hf.topic('orders', { events: { placed: z.number() }, key: String })
        await hf.transaction((tx) => topic.publish(tx, 'placed', 1))
        await hf.worker([topic.consumer('stock', { placed: take }, ONCE)]).drain()
      },
    }
    if (setup.driver === 'pg') {
      const both = createTwoPhase(hf, { shop: hf })
      callers.twoPhase = (take) =>
        runSaga('two-phase', (s) => s.twoPhase('take', both, (txs: Foreign) => take(txs.shop), ONCE))
    }
    for (const [name, run] of Object.entries(callers))
      expect(await outcomeOf(run), name).toEqual({ runs: 3, taken: 1 })

    for (const request of [
      (take: Work) => hf.transaction(take),
      (take: Work) => hf.once({ scope: 'take', idempotencyKey: 'a', input: null }, take),
    ]) {
      const outcome = await outcomeOf((take) =>
        expect(request(take)).rejects.toThrow(/stale|optimistic lock/),
      )
      expect(outcome).toEqual({ runs: 1, taken: 0 })
    }

    if (setup.name === 'sequelize') {
      // A conflict in a commit hook must not repeat the transaction, which has committed.
      const { runs } = await outcomeOf((take) =>
        runSaga('hook', (s) =>
          s.transaction('take', (tx: Foreign) => void tx.afterCommit(() => take(db.root)), ONCE),
        ),
      )
      expect(runs).toBe(1)
      return
    }
    const { LockMode } = loader(setup.version)('@mikro-orm/postgresql')
    const errors: unknown[] = []
    const expectVersion = (em: Foreign) =>
      em.findOne('stock', 1, { lockMode: LockMode.OPTIMISTIC, lockVersion: 999 }).catch((error: unknown) => {
        errors.push(error)
        throw error
      })
    await runSaga('given version', (s) => s.transaction('check', expectVersion, ONCE))
    expect(errors).toMatchObject([{ message: expect.stringContaining('999 was expected') }])
  },
)
