/** Incidents behind PgBouncer in transaction mode, which has its own connections to the server. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { holdfast, silentLog } from 'holdfast'
import { describe, expect, it, type TestContext } from 'vitest'
import { root } from '#support/checkout'
import type { Foreign } from '#support/foreign'
import { pgbouncerServer } from '#support/pgbouncer'
import { describeWith } from '#support/servers'
import { tcpProxy } from '#support/tcp-proxy'
import { connect, hasServer, setups } from '../../integrations/libraries/setups.ts'
import {
  BLOCKED,
  lockOutbox,
  makeStandby,
  ordersOf,
  rowsOf,
  type Shop,
  startShop,
  WAITING,
  write,
} from './server.ts'

const CONNECTIONS = 3
const ORDERS = 12

/** Starts a pooler for the shop's role, and returns its connection string. */
async function startPooler(url: string): Promise<string> {
  const pooler = await pgbouncerServer('transaction', url, {
    admin_users: 'shop',
    default_pool_size: CONNECTIONS,
    server_idle_timeout: 0,
  })
  if ('missing' in pooler) throw new Error(pooler.missing)
  return `${pooler.url}/postgres`
}

/** The pooler reaches the primary through a load balancer, which has not closed its connections to the former one. */
async function switchover(test: TestContext) {
  const [primary, former] = [await startShop(test), await startShop(test)]
  await makeStandby(former, primary)
  const target = { host: '127.0.0.1', port: 0 }
  const portOf = ({ url }: Shop) => Number(new URL(url).port)
  const balancer = await tcpProxy({ target })
  test.onTestFinished(() => balancer.close())
  const url = await startPooler(`postgres://shop@127.0.0.1:${balancer.port}`)
  const reconnect = () => rowsOf(url.replace(/postgres$/, 'pgbouncer'), 'reconnect', '')

  /** Leaves the pooler with a full pool of connections to the former primary. */
  async function strandPooler(): Promise<void> {
    target.port = portOf(former)
    await reconnect()
    const hf = holdfast(url, { log: silentLog })
    let open = 0
    const occupy = async (tx: Foreign) => {
      await tx.query('select')
      open += 1
      await expect.poll(() => open).toBe(CONNECTIONS)
    }
    await Promise.all(Array.from({ length: CONNECTIONS }, () => hf.transaction(occupy, { readOnly: true })))
    await hf.close()
    target.port = portOf(primary)
  }
  return { primary, url, strandPooler, reconnect }
}

/** Sends the orders one by one, and returns how many have failed. */
async function countFailures(send: (id: string) => Promise<unknown>): Promise<number> {
  let failures = 0
  for (let n = 0; n < ORDERS; n++)
    await send(crypto.randomUUID()).catch((error) => {
      expect(error).toMatchObject({ code: 'STORE_UNAVAILABLE', outcome: 'not-applied' })
      failures += 1
    })
  return failures
}

describeWith(await pgbouncerServer(), 'behind PgBouncer', () => {
  it('leaves the former primary after a switchover', async (test) => {
    const { primary, url, strandPooler, reconnect } = await switchover(test)
    const hf = holdfast(url, { log: silentLog })
    test.onTestFinished(() => hf.close())
    const orders = ordersOf(hf)
    const insert = "insert into effect values ('order')"
    const stored = 'select from effect union all select from holdfast.holdfast_outbox'

    async function expectRecovery(name: string, send: (id: string) => Promise<unknown>): Promise<void> {
      await primary.operator('truncate effect, holdfast.holdfast_outbox')
      await strandPooler()
      const failures = await countFailures(send)
      expect.soft(failures, name).toBeGreaterThan(0)
      expect.soft(failures, name).toBeLessThanOrEqual(CONNECTIONS)
      expect.soft(await primary.operator(stored), name).toHaveLength(ORDERS - failures)
    }
    await expectRecovery('once', (id) =>
      hf.once({ scope: 'test', idempotencyKey: id }, (tx) => tx.execute(insert)),
    )
    await expectRecovery('a write with COMMIT', (id) =>
      hf.transaction((tx) => orders.publish(tx, 'placed', id)),
    )
    await expectRecovery('a single statement', (id) => orders.publish(hf, 'placed', id))
    await expectRecovery('a rejected BEGIN', () =>
      hf.transaction((tx) => tx.execute(insert), { isolation: 'serializable' }),
    )

    for (const setup of setups.filter(hasServer)) {
      await using app = await connect(setup, url, undefined)
      const send = () => app.hf.transaction(async (tx) => void (await app.db.raw(tx, insert)))
      const name = `${setup.name} on ${setup.driver}`
      if (/^(pg|drizzle.*) on pg$/.test(name)) await expectRecovery(name, send)
      else {
        await strandPooler()
        await reconnect() // the guide's remedy for every library
        expect.soft(await countFailures(send), name).toBe(0)
      }
    }
  })

  // PostgreSQL 13 lacks the setting.
  if (process.env.HOLDFAST_TEST_POSTGRES_VERSION === '13') return

  describe("with the guide's settings for the role", () => {
    it('ends the abandoned sessions behind a lock, but not one that waits for the standby', async (test) => {
      const shop = await startShop(test)
      const guide = readFileSync(join(root, 'docs/production/deploy-and-migrate.md'), 'utf8')
      for (const [setting] of guide.matchAll(/alter role shop set [^`]+/g)) await shop.operator(setting)
      const hf = holdfast(await startPooler(shop.url), { log: silentLog })
      test.onTestFinished(() => hf.close())
      const orders = ordersOf(hf)

      async function abandon(condition: string, work: (tx: Foreign) => Promise<unknown>): Promise<void> {
        const aborter = new AbortController()
        const outcome = hf.transaction(work, { signal: aborter.signal }).catch((error) => error)
        await shop.waitFor(condition)
        aborter.abort()
        expect(await outcome).toMatchObject({ code: 'COMMIT_UNKNOWN' })
      }
      await shop.set('synchronous_standby_names', 'absent')
      await abandon(WAITING, write('unconfirmed'))

      const maintenance = await lockOutbox(shop)
      await abandon(BLOCKED, (tx) => orders.publish(tx, 'placed', 'o-1'))
      await expect.poll(() => shop.operator(BLOCKED), { interval: 200 }).toEqual([])
      await maintenance.query('rollback')

      expect(await shop.operator(WAITING)).toHaveLength(1)
      expect(await shop.effects()).toEqual([])
      await shop.set('synchronous_standby_names', '')
      await expect.poll(shop.effects, { interval: 200 }).toEqual(['unconfirmed'])
      expect(await shop.operator('select from holdfast.holdfast_outbox')).toEqual([])
    })
  })
})
