import { holdfast } from 'holdfast/pg'
import { createTwoPhase } from 'holdfast/two-phase'
import pg from 'pg'
import { expect, it, onTestFinished } from 'vitest'
import { pgbouncerServer } from '#support/pgbouncer'
import { describeWith } from '#support/servers'
import { add, type Bank, balances, openBank } from './banks.ts'

function through(proxy: string, bank: Bank, max: number) {
  const pool = new pg.Pool({ connectionString: `${proxy}${new URL(bank.url).pathname}`, max })
  const hf = holdfast(pool)
  onTestFinished(() => hf.close().then(() => pool.end()))
  return { hf, pool }
}

describeWith(await pgbouncerServer(), 'a pooler in transaction mode', (proxy) => {
  it.for([
    { max: 1, otherClients: 0 },
    { max: 1, otherClients: 3 },
    { max: 10, otherClients: 3 },
  ])(
    'is rejected for a participant, with a pool size of $max and $otherClients other clients',
    async ({ max, otherClients }) => {
      const [eu, us] = [await openBank(), await openBank()]
      const others = through(proxy, us, 3).pool
      let isBusy = true
      const load = Array.from({ length: otherClients }, async () => {
        while (isBusy) await others.query('select pg_sleep(random() / 200)')
      })
      const ends: unknown[] = []
      for (let instance = 0; instance < 15; instance++) {
        const both = createTwoPhase(eu.hf, { eu: eu.hf, us: through(proxy, us, max).hf })
        ends.push(
          ...(await Promise.all([both.check().catch(String), both.transaction(() => {}).catch(String)])),
        )
      }
      isBusy = false
      await Promise.all(load)
      expect(ends).toEqual(
        Array(30).fill(expect.stringMatching(/"us".*pools by transaction.*connect to the server itself/)),
      )
    },
  )
})

describeWith(await pgbouncerServer('session'), 'a pooler in session mode', (proxy) => {
  // Five other clients leave only one of the pooler's six server connections.
  it.for([
    { max: 10, otherClients: 0 },
    { max: 1, otherClients: 0 },
    { max: 1, otherClients: 5 },
  ])('is accepted with a pool of $max and $otherClients other clients', async ({ max, otherClients }) => {
    const [eu, us] = [await openBank(), await openBank()]
    for (let client = 0; client < otherClients; client++) await through(proxy, us, 1).pool.query('select')
    await createTwoPhase(eu.hf, { eu: eu.hf, us: through(proxy, us, max).hf }).transaction(async (tx) => {
      await add(tx.eu, -1)
      await tx.us.query('update account set balance = balance + 1')
    })
    expect(await balances(eu, us)).toEqual([99, 101])
  })
})
