/**
 * A replay must reproduce a schedule, including waits and deadlocks, or name the step at which it diverges.
 * @module-tag slow
 */
import { afterAll, beforeAll, expect, it } from 'vitest'
import { type FreshPool, freshPool, inTransaction } from '#support/postgres'
import { defineRace, explore, type RaceDefinition, type RaceOptions } from '../../../src/race/index.ts'

let db: FreshPool
beforeAll(async () => {
  db = await freshPool()
  await db.pool.query('create table account (id text primary key, balance int not null)')
})
afterAll(() => db.drop())

function runSearch(tasks: RaceDefinition['tasks'], options: RaceOptions, invariant?: () => boolean) {
  const setup: RaceDefinition['setup'] = (on) => {
    events.length = 0
    return on.query(`delete from account; insert into account values ('a', 100), ('b', 100)`)
  }
  const definition = { store: db.pool, setup, tasks, ...(invariant === undefined ? {} : { invariant }) }
  return explore(defineRace('replay', definition), options)
}

const withdraw = (amount: number, lock: string) => () =>
  inTransaction(db.pool, async (client) => {
    const { rows } = await client.query(`select balance from account where id = 'a' ${lock}`)
    await client.query(`update account set balance = $1 where id = 'a'`, [rows[0].balance - amount])
  })
const transfer = (from: string, to: string) => () =>
  inTransaction(db.pool, async (client) => {
    for (const id of [from, to])
      await client.query('update account set balance = balance - 1 where id = $1', [id])
  })

const events: string[] = []
const noted = (task: () => Promise<unknown>) => async () => {
  events.push('begins')
  await task()
  events.push('ends')
}
const locked = {
  alice: noted(withdraw(30, 'for update')),
  bob: noted(withdraw(50, 'for update')),
}
const cases: readonly {
  readonly name: string
  readonly replay: string
  readonly tasks: RaceDefinition['tasks']
  /** The expected explanation of the finding. */
  readonly why: RegExp
  readonly anomaly: string
  readonly waits: number
}[] = [
  {
    name: 'a lost update in which one writer waits for a lock',
    replay: 'r1:a2b3aba',
    tasks: { alice: withdraw(30, ''), bob: withdraw(50, '') },
    why: /any serial order/,
    anomaly: 'lost update',
    waits: 1,
  },
  {
    name: 'a deadlock',
    replay: 'r1:a2b2ab',
    tasks: { alice: transfer('a', 'b'), bob: transfer('b', 'a') },
    why: /deadlock/,
    anomaly: 'deadlock',
    waits: 2,
  },
  {
    name: 'a wait that ends without an error',
    replay: 'r1:a2b2a2b',
    tasks: locked,
    why: /invariant/,
    anomaly: 'invariant violated',
    waits: 1,
  },
]

it.each(cases)('$name replays identically every time', async ({ replay, tasks, why, anomaly, waits }) => {
  const seen = new Set<string>()
  const isSerial = () => events.join() === 'begins,ends,begins,ends'
  const invariant = why.test('invariant') ? isSerial : undefined
  // The three cases add up to about 100 replays.
  for (let n = 0; n < 34; n += 1) {
    const { finding } = await runSearch(tasks, { replay }, invariant)
    expect(finding?.explanation).toMatch(why)
    // With the row lock, the second read waits and sees the first write, so that case is not a lost update.
    expect(finding?.anomaly).toBe(anomaly)
    expect(finding?.schedule.startsWith(replay)).toBe(true)
    expect(finding?.steps.filter(({ waitedFor }) => waitedFor !== undefined)).toHaveLength(waits)
    seen.add(JSON.stringify([finding?.schedule, finding?.steps, finding?.deadlock, finding?.outcome]))
  }
  expect(seen.size).toBe(1)
})

it.each([
  ['a task that has ended', 'r1:a9', 5],
  ['a task that waits', 'r1:a2b3', 5],
])('reports the step at which a replay selects %s', async (_, replay, step) => {
  await expect(runSearch(locked, { replay })).rejects.toMatchObject({
    code: 'RACE_SCHEDULE_DIVERGED',
    details: { step },
  })
})
