/** @module-tag slow */
import { execFileSync } from 'node:child_process'
import { join } from 'node:path'
import { createShards } from 'holdfast/shards'
import { expect, it, onTestFinished } from 'vitest'
import { debianPostgres, startPostgres } from '#support/postgres-server'
import { holdfast as command } from '../cli/run.ts'
import { expectOnce, open, placeOrders, query, range } from './client.ts'
import { COLUMNS, type Library, shopIn } from './shop.ts'
import { testShop } from './suite.ts'

/** Debian's server has the same version as its pg_dump. */
async function startServer() {
  const server = await startPostgres({}, debianPostgres())
  onTestFinished(server.stop)
  return server
}

function connect(
  library: Library,
  even: string,
  odd: string,
  storeOf = (key: string): string => (Number(key) % 2 ? 'odd' : 'even'),
) {
  const stores = { even: open(library, even), odd: open(library, odd) }
  const shop = createShards({ stores, storeOf, home: 'even' }, shopIn('effect'))
  onTestFinished(shop.close)
  return shop
}

async function startTwo() {
  const [even, odd] = [await startServer(), await startServer()]
  for (const { url } of [even, odd]) await query(url, `create table effect ${COLUMNS}`)
  return { even, odd, urls: [even.url, odd.url] as const }
}

testShop(async () => {
  const { urls } = await startTwo()
  return { connect: (library) => connect(library, ...urls), table: 'effect', readFrom: urls, servers: urls }
})

it.each(['has crashed', 'does not answer'])(
  'serves old and new keys of one store while the home store %s',
  async (fault) => {
    const { even, odd, urls } = await startTwo()
    const before = connect('pg', ...urls)
    await before.migrate()
    await placeOrders(before, [0, 1])
    if (fault === 'has crashed') await even.crash()
    else process.kill(even.pid, 'SIGSTOP')
    const shop = connect('pg', ...urls)
    try {
      const worker = shop.worker()
      await worker.start()
      await placeOrders(shop, [1, 3, 5])
      await expectOnce([odd.url], 'effect', [1, 3, 5])
      expect(worker.health().parts.even?.state).toBe('starting')
      expect(await worker.drain({ timeoutMs: 500 })).toBe(false)
      // An operator who sends the keys of the lost store elsewhere would lose their idempotency keys.
      await expect(connect('pg', ...urls, () => 'odd').of(0)).rejects.toMatchObject({
        code: 'SHARD_MISMATCH',
      })
    } finally {
      if (fault === 'has crashed') await even.start()
      else process.kill(even.pid, 'SIGCONT')
    }
    await expectOnce(urls, 'effect', [0, 1, 3, 5])
    await expect(connect('pg', ...urls, () => 'even').of(3)).rejects.toMatchObject({ code: 'SHARD_MISMATCH' })
  },
)

it('moves a store to a new server with work in flight, and the original rejects work', async () => {
  const { even, odd, urls } = await startTwo()
  const next = await startServer()
  const old = connect('pg', ...urls)
  await old.migrate()
  await old.worker({ ttlMs: 3_000 }).start()
  await placeOrders(old, range(0, 30))
  const { place } = await old.of(1)
  const late = [33, 49, 65]
  const racing = Promise.allSettled(late.map((id) => place({ id, customer: 1 })))

  expect(await command(['store', 'seal', '--store', odd.url])).toMatchObject({ code: 0 })
  const sealed = await query(odd.url, 'select * from effect')
  const input = execFileSync(join(debianPostgres(), 'pg_dump'), [odd.url])
  const restore = (input: Buffer) =>
    execFileSync(join(debianPostgres(), 'psql'), ['--set', 'ON_ERROR_STOP=1', next.url], { input })
  for (const cut of ['CREATE TABLE', 'COPY holdfast.holdfast_work ', 'CREATE INDEX']) {
    restore(input.subarray(0, input.indexOf(cut)))
    expect((await command(['store', 'unseal', '--store', next.url])).err).toContain('copy is incomplete')
    await query(next.url, 'drop schema holdfast, public cascade')
    await query(next.url, 'create schema public')
  }
  restore(input)
  expect((await command(['store', 'unseal', '--store', odd.url])).err).toContain('this is the original')
  expect(await command(['store', 'unseal', '--store', next.url])).toMatchObject({ code: 0 })

  const moved = connect('pg', even.url, next.url)
  await moved.worker().start()
  await racing
  await placeOrders(moved, [...range(0, 30), ...late])
  await expectOnce([even.url, next.url], 'effect', [...range(0, 30), ...late])
  await old.migrate()
  await expect(place({ id: 81, customer: 1 })).rejects.toThrow(/sealed/)
  expect(await query(odd.url, 'select * from effect')).toEqual(sealed)
  expect((await command(['doctor', '--store', odd.url])).out).toContain('sealed for a move')
})
