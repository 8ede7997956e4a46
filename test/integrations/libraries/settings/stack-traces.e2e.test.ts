/** A stack trace that leads to the application in the library's own transaction must do so in Holdfast's too. */
import { inspect } from 'node:util'
import * as v from 'valibot'
import { expect, it, onTestFinished } from 'vitest'
import type { Foreign } from '#support/foreign'
import { connect, createTables, freshPlace, setups } from '../setups.ts'

async function leadsToCaller(run: () => PromiseLike<unknown>): Promise<boolean> {
  const error = await run().then(undefined, (thrown) => thrown)
  expect(error).toBeInstanceOf(Error)
  return /at .*\bplaceOrder\b/.test(inspect(error))
}

it.each(setups)('keeps the frame of a failed call with $name ($version) on $driver', async (setup) => {
  const { stackTraceLimit } = Error
  Error.stackTraceLimit = 10 // Node's default, which Vitest raises
  onTestFinished(() => void Object.assign(Error, { stackTraceLimit }))
  await using place = await freshPlace(setup)
  await using on = await connect(setup, place.at, undefined)
  await createTables(on)
  const { hf, db } = on
  const awaiting = (call: (tx: Foreign) => unknown) =>
    async function placeOrder(tx: Foreign): Promise<void> {
      await db.insert(tx, 1)
      await call(tx)
    }

  const orders = hf.topic('orders', { events: { placed: v.string() }, key: String })
  const invalid = awaiting((tx) => orders.publish(tx, 'placed', 7 as never))
  expect.soft(await leadsToCaller(() => hf.transaction(invalid)), 'an invalid event').toBe(true)

  // Drizzle and the drivers have only synchronous transactions on SQLite, whose traces always have the caller.
  const isSynchronous = setup.driver === 'sqlite' && /^(drizzle|sqlite)/.test(setup.name)
  const misspelled = awaiting((tx) => db.raw(tx, 'select totl from item'))
  const alone = isSynchronous || (await leadsToCaller(() => db.transaction(misspelled)))
  expect(await leadsToCaller(() => hf.transaction(misspelled)), 'a misspelled query').toBeOneOf([alone, true])
})
