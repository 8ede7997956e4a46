import type pg from 'pg'
import { afterEach, beforeEach, expect, it } from 'vitest'
import { type FreshPool, freshPool } from '#support/postgres'
import { inOneTransaction, outerTransactionClient } from '../../../src/race/postgres/one-transaction.ts'
import { currentTask, Task } from '../../../src/race/scheduler/task.ts'

let db: FreshPool
const held = new Set<pg.PoolClient>()
beforeEach(async () => {
  db = await freshPool()
  db.pool.on('acquire', (client) => held.add(client))
  db.pool.on('release', (_error, client) => held.delete(client))
})
afterEach(async () => {
  for (const client of held) client.release(true)
  await db.drop()
})

const task = new Task('alice', 0, Math.random, 0)
const run = (body: () => unknown) => currentTask.run(task, inOneTransaction(body, 'begin'))
const connect = async (take = () => db.pool.connect()) => outerTransactionClient(task, db.pool, take)
const transactionId = async () => (await (await connect()).query('select txid_current() as id')).rows[0].id

it('runs concurrent first queries in one transaction', async () => {
  await run(async () => {
    const [first, second] = await Promise.all([transactionId(), transactionId()])
    expect(first).toBe(second)
  })
  expect(held.size).toBe(0)
})

it('releases a connection that arrives after the task has thrown', async () => {
  let late: unknown
  const body = () => {
    late = connect()
    throw new Error('early')
  }
  await expect(run(body)).rejects.toThrow('early')
  await late
  expect(held.size).toBe(0)
})

it('lets the task retry a failed checkout', async () => {
  await run(async () => {
    await expect(connect(() => Promise.reject(new Error('refused')))).rejects.toThrow('refused')
    expect(await transactionId()).toBe(await transactionId())
  })
  expect(held.size).toBe(0)
})
