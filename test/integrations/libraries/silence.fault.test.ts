/**
 * One connection of a library goes silent at a chosen statement, while the others keep working.
 * @module-tag slow
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { createTwoPhase } from 'holdfast/two-phase'
import * as v from 'valibot'
import { describe, it, type TestContext } from 'vitest'
import { silencingProxy } from '#support/database/silencing-proxy'
import type { Foreign } from '#support/foreign'
import { freshHoldfast } from '#support/fresh-holdfast'
import { until } from '#support/wait'
import { connect, hasServer, type Setup, setups } from './setups.ts'

const timeoutMs = 3_000

async function open(setup: Setup, { onTestFinished }: TestContext, max?: number) {
  const direct = await freshHoldfast('postgres')
  await direct.query('create table marks (name text)')
  const proxy = await silencingProxy(direct.url)
  const connected = await connect(setup, proxy.url, max)
  onTestFinished(async () => {
    await connected.hf.close()
    proxy.cut()
    for (const one of [connected, proxy, direct]) await one[Symbol.asyncDispose]()
  })
  const write = (name: string) => async (tx: Foreign) => void (await connected.mark(tx, name))
  return { ...connected, read: direct.query, proxy, write }
}

describe.each(setups.filter(hasServer))('$name on $driver ($version)', { concurrent: true }, (setup) => {
  it('after a connection hangs, retries a job even if it caught the timeout, and retries a handler without using up an attempt', async (test) => {
    const { hf, proxy, write, marks, read } = await open(setup, test)
    const job = hf.job('import', () => hf.transaction(write('by job'), { timeoutMs }).catch(() => {}))
    const orders = hf.topic('orders', { events: { placed: v.string() }, key: String })
    const options = { handlerTimeoutMs: timeoutMs, retry: { maxAttempts: 1 } }
    await hf.worker([job, orders.consumer('billing', { placed: write('by handler') }, options)]).start()
    proxy.silenceAt(/by job/)
    await job.run()
    test.expect(await marks()).toEqual(['by job'])

    proxy.silenceAt(/by handler/)
    await orders.publish(hf, 'placed', 'o-1')
    const handledOrDead =
      "select from marks where name = 'by handler' union select from holdfast.holdfast_dead_letter"
    await until(async () => (await read(handledOrDead)).length, { intervalMs: 200 })
    test.expect(await marks()).toEqual(['by handler', 'by job'])
    test.expect(proxy.silenced()).toBe(2)
  })

  it('completes a job that has caught the timeouts of slow statements and callbacks', async (test) => {
    const { hf, db } = await open(setup, test)
    const slowStatement = (tx: Foreign) => db.raw(tx, 'select 1 from pg_sleep(60)')
    const slowCallback = () => sleep(4 * timeoutMs)
    const callbacks = [slowStatement, slowCallback].flatMap((slow) => [
      slow,
      (tx: Foreign) => db.nested(tx, slow),
    ])
    const report = () =>
      Promise.all(callbacks.map((slow) => hf.transaction(slow, { timeoutMs }).catch((error) => error.code)))
    const job = hf.job('report', report, { retry: { maxAttempts: 1 } })
    await hf.worker([job]).start()
    test.expect(await job.run()).toEqual(Array(4).fill('TRANSACTION_TIMEOUT'))
  })

  // postgres.js hides its connections, and closes them itself if it has a `query_timeout`.
  if (setup.driver !== 'pg') return

  it.for([
    ['BEGIN', /begin|start transaction/i],
    ['a statement', /'lost'/],
    ['COMMIT', /commit\b/i],
    ['ROLLBACK', /rollback/i],
  ] as const)(
    "replaces the pool's only connection if it stops responding at %s",
    async ([at, statement], test) => {
      const { hf, proxy, write, marks } = await open(setup, test, 1)
      await hf.transaction(write('first'))
      proxy.silenceAt(statement)
      async function lose(tx: Foreign): Promise<void> {
        await write('lost')(tx)
        if (at === 'ROLLBACK') throw new Error('declined')
      }
      await test.expect(hf.transaction(lose, { timeoutMs })).rejects.toThrow()
      await hf.transaction(write('second'))
      test.expect(await marks()).toEqual(['first', 'second'])
      test.expect(proxy.silenced()).toBe(1)
    },
  )

  it("replaces the pool's only connection if it stops responding at COMMIT PREPARED", async (test) => {
    await using log = await freshHoldfast('postgres')
    const { hf, proxy, write, marks } = await open(setup, test, 1)
    proxy.silenceAt(/commit prepared/)
    await createTwoPhase(log.hf, { bank: hf }).transaction((tx) => write('first')(tx.bank))
    await hf.transaction(write('second'))
    test.expect(await marks('second')).toEqual(['second'])
    test.expect(proxy.silenced()).toBe(1)
  })

  it('does not disturb the next user of a connection after a two-phase commit', async (test) => {
    await using log = await freshHoldfast('postgres')
    const { hf, db, write, marks } = await open(setup, test, 1)
    await createTwoPhase(log.hf, { bank: hf }).transaction((tx) => write('first')(tx.bank))
    await db.transaction(async (tx) => {
      await db.raw(tx, 'select 1 from pg_sleep(6)')
      await write('next')(tx)
    })
    test.expect(await marks()).toEqual(['first', 'next'])
  })

  it('does not disturb the next user of a connection after a transaction has timed out and rolled back', async (test) => {
    const { hf, db, write, marks } = await open(setup, test, 1)
    const late = hf.transaction(() => sleep(2 * timeoutMs), { timeoutMs })
    await test.expect(late).rejects.toMatchObject({ code: 'TRANSACTION_TIMEOUT' })
    await db.transaction(async (tx) => {
      await db.raw(tx, 'select 1 from pg_sleep(6)')
      await write('next')(tx)
    })
    test.expect(await marks()).toEqual(['next'])
  })
})
