/**
 * Each callback holds a connection of the library, and needs a second one for a read outside its `tx`.
 * @module-tag slow
 */
import { idempotent, sagaStep } from 'holdfast/http'
import { describe, expect, it, onTestFinished } from 'vitest'
import { z } from 'zod'
import type { Foreign } from '#support/foreign'
import { until } from '#support/wait'
import { stepHeaders } from '../../../src/participant/http/wire.ts'
import { loader, poolOf } from './libraries.ts'
import { connect, createTables, freshPlace, hasServer, mustSharePool, setups } from './setups.ts'

const KEYS = Array.from({ length: 14 }, (_, n) => `k${n}`)
const SIZES = [5, 'default']

describe.each(setups.filter(hasServer))('$version $name on $driver', (setup) => {
  it.each(SIZES)('finishes a burst of each kind of callback if the size of its pool is %s', async (size) => {
    await using place = await freshPlace(setup)
    const larger = poolOf({ load: loader(setup.version), at: place.at, max: undefined })
    onTestFinished(() => larger.end())
    // Kysely hides its pool, so the guide requires passing that same pool to Holdfast. pg has no second pool.
    const options =
      setup.name === 'kysely' || setup.name === 'pg' || mustSharePool(setup) ? {} : { pool: larger }
    await using on = await connect(setup, place.at, typeof size === 'number' ? size : undefined, options)
    await createTables(on)
    const { hf, db } = on
    async function work(tx: Foreign): Promise<void> {
      await on.mark(tx, 'done')
      await db.raw(tx, 'select 1 from pg_sleep(0.02)')
      await db.raw(db.root, 'select 1')
    }
    const topicOf = (name: string) => hf.topic(name, { events: { work: z.string() }, key: String })
    const [single, batched] = [topicOf('single'), topicOf('batched')]
    const saga = hf.saga('saga', (s) => s.transaction('work', work))
    const step = sagaStep(hf, { do: work })
    const route = idempotent(hf, { scope: () => 'ada' }, (tx) => work(tx).then(() => new Response()))
    const post = (headers: object) =>
      new Request('http://shop/', {
        method: 'POST',
        body: '1',
        headers: { ...headers, 'content-type': 'application/json' },
      })
    const together = (add: (tx: Foreign, key: string) => unknown) =>
      hf.transaction(async (tx) => {
        for (const key of KEYS) await add(tx, key)
      })
    const atOnce = (call: (key: string) => unknown) => Promise.all(KEYS.map(call))
    const bursts = {
      handlers: () => together((tx, key) => single.publish(tx, 'work', key)),
      batches: () => together((tx, key) => batched.publish(tx, 'work', key)),
      steps: () => together((tx) => saga.start(tx, undefined)),
      participants: () =>
        atOnce((id) => step(post(stepHeaders({ saga: id, step: 'x', phase: 'do', epoch: 1n })))),
      routes: () => atOnce((key) => route(post({ 'idempotency-key': key }))),
      once: () => atOnce((key) => hf.once({ scope: 'test', idempotencyKey: key }, work)),
      transactions: () => atOnce(() => hf.transaction(work)),
    }
    await hf
      .worker([saga, single.consumer('c', { work }), batched.batchConsumer('c', work, { maxBatchSize: 1 })])
      .start()
    let expected = 0
    for (const [what, burst] of Object.entries(bursts)) {
      await burst()
      expected += KEYS.length
      // A deadlock would last until the callbacks' timeout.
      await until(async () => (await on.marks()).length >= expected, { what, deadlineMs: 25_000 })
    }
    expect(await on.marks()).toHaveLength(expected)
  })
})
