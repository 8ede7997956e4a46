/** How a transaction can end unnoticed, on one library. own-ends.e2e and late-undo.e2e cover all libraries. */
import { failpoints } from 'holdfast/internal/testing'
import { expect, it, onTestFinished } from 'vitest'
import { deferred } from '../../../src/core/time/deferred.ts'
import { freshShop, record } from '../../api/messages/shop.ts'
import { connect } from './setups.ts'

async function onPostgresJs() {
  const { url, effects } = await freshShop('postgres')
  const on = await connect({ version: 'root', name: 'postgres.js', driver: 'postgres.js' }, url, 2)
  onTestFinished(() => on[Symbol.asyncDispose]())
  return { hf: on.hf, effects }
}

it('does not resolve if PostgreSQL answers COMMIT with ROLLBACK', async () => {
  const { hf, effects } = await freshShop('postgres')
  const paid = hf.transaction(async (tx) => {
    await record(tx, 'paid')
    await tx.query('select * from missing').catch(() => {})
  })
  await expect(paid).rejects.toMatchObject({ outcome: 'not-applied' })
  expect(await effects()).toEqual([])
})

it('throws TRANSACTION_ENDED if the callback sends its own COMMIT through postgres.js', async () => {
  const { hf, effects } = await onPostgresJs()
  const paid = hf.transaction(async (tx) => {
    await tx`insert into effect (what) values ('paid')`
    await tx`commit`
  })
  await expect(paid).rejects.toMatchObject({ code: 'TRANSACTION_ENDED', outcome: 'unknown' })
  expect(await effects()).toEqual(['paid'])
})

it('commits nothing if a nested transaction rolls back after the callback has returned', async () => {
  const { hf, effects } = await onPostgresJs()
  const [isOpen, mayFail] = [deferred<void>(), deferred<void>()]
  let forgotten: Promise<unknown> | undefined
  async function failNested(): Promise<void> {
    mayFail.resolve()
    await forgotten
  }
  const paid = hf.transaction(async (tx) => {
    await tx`insert into effect (what) values ('ordered')`
    const nested = tx.savepoint(async () => {
      isOpen.resolve()
      await mayFail.promise
      throw new Error('undone')
    })
    forgotten = nested.catch(() => {})
    await isOpen.promise
    await tx`insert into effect (what) values ('paid')`
    const point = failpoints.arm('store.commit.before', failNested, { times: 1 })
    onTestFinished(() => point.disarm())
  })
  await expect(paid).rejects.toMatchObject({ code: 'TRANSACTION_STATE' })
  expect(await effects()).toEqual([])
})
