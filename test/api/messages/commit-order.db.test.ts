/** The events of a key end in the same order as the updates of its row, even in the application's own transactions. */
import { expect, it, onTestFinished } from 'vitest'
import { z } from 'zod'
import { freshPool } from '#support/postgres'
import { silentLog } from '../../../src/index.ts'
import { holdfast } from '../../../src/integrations/libraries/pg.ts'

async function open() {
  const { pool, drop } = await freshPool()
  onTestFinished(drop)
  const hf = holdfast(pool, { log: silentLog })
  onTestFinished(() => hf.close())
  await hf.migrate()
  const dishes = hf.topic('dishes', { events: { priced: z.number() }, key: () => 'soup' })
  async function begin(isolation: string) {
    const client = await pool.connect()
    onTestFinished(() => client.release())
    await client.query(`begin isolation level ${isolation}`)
    return client
  }
  async function handled(): Promise<number[]> {
    const prices: number[] = []
    await hf.worker([dishes.consumer('menu', { priced: (_tx, cents) => void prices.push(cents) })]).drain()
    return prices
  }
  return { hf, dishes, begin, handled }
}

it('hands the events of a slow transaction to consumers after those that have committed before it', async () => {
  const { hf, dishes, begin, handled } = await open()
  const slow = await begin('read committed')
  await dishes.publish(slow, 'priced', 500)
  await dishes.publish(hf, 'priced', 700)
  await dishes.publish(slow, 'priced', 501)
  await slow.query('commit')
  expect(await handled()).toEqual([700, 500, 501])
})

it('does the same for a list of events', async () => {
  const { hf, dishes, begin, handled } = await open()
  const slow = await begin('read committed')
  await dishes.publish(slow, 'priced', 500)
  await dishes.publishMany(slow, [
    { type: 'priced', data: 501 },
    { type: 'priced', data: 502 },
  ])
  await dishes.publish(hf, 'priced', 700)
  await slow.query('commit')
  expect(await handled()).toEqual([700, 500, 501, 502])
})

it('causes no conflict between serializable transactions that only publish', async () => {
  const { dishes, begin, handled } = await open()
  const both = [await begin('serializable'), await begin('serializable')]
  for (const [n, client] of [...both, ...both].entries()) await dishes.publish(client, 'priced', n)
  await Promise.all(both.map((client) => client.query('commit')))
  expect(await handled()).toHaveLength(4)
})
