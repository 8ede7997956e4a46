/** @module-tag slow */
import { defineSagaReplies, HoldfastError, replyToSaga, sagaHandler } from 'holdfast'
import { expect, it } from 'vitest'
import { z } from 'zod'
import { connect, createTables, freshPlace, setups } from './setups.ts'

// PGlite takes seconds to start, so only the project `libraries` includes it.
const cases = setups.filter(({ version, driver }) => version !== 'root' || driver !== 'pglite')

it.each(cases)('a declined command rolls back its writes with $version $name on $driver', async (setup) => {
  await using place = await freshPlace(setup)
  await using on = await connect(setup, place.at, undefined)
  const { hf, db } = on
  await createTables(on)
  const payments = hf.topic('payments', { events: { charge: z.number(), refund: z.number() }, key: String })
  const replies = defineSagaReplies(hf, 'replies')
  const bank = payments.consumer('bank', {
    charge: sagaHandler(hf, async (tx, id: number, { replyTo }) => {
      // MikroORM writes this entity only when its transaction commits.
      if (setup.name === 'mikro-orm') tx.persist(tx.create('item', { id }))
      else await db.insert(tx, id)
      await replyToSaga(hf, tx, replyTo)
      if (id > 1) throw new HoldfastError('STEP_REFUSED', { reason: 'no_money' })
    }),
    refund: sagaHandler(hf, async (tx, id: number) => void (await on.mark(tx, `refund ${id}`))),
  })
  const checkout = hf.saga('checkout', async (s, id: number) => {
    await s.message('charge', payments, 'charge', id, {
      reply: { on: replies },
      compensate: { type: 'refund', data: id },
    })
    throw new Error('sold out')
  })
  const [paid, declined] = [await checkout.start(hf, 1), await checkout.start(hf, 2)]
  await hf.worker([checkout, replies, bank]).drain()
  await expect(paid.result()).rejects.toThrow('sold out')
  await expect(declined.result()).rejects.toThrow('no_money')

  const headers = {
    'holdfast-saga': 'a',
    'holdfast-step': 'charge',
    'holdfast-phase': 'do',
    'holdfast-reply-topic': 'replies',
  }
  for (const id of ['first', 'copy']) await bank.handle({ id, value: '{"type":"charge","data":3}', headers })
  expect((await on.read('select id from item')).map(({ id }) => Number(id))).toEqual([1])
  expect(await on.marks()).toEqual(['refund 1'])
})
