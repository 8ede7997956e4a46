/** When Holdfast cancels a request, and when it must leave a commit waiting for the synchronous standby. */
import { connect, Socket } from 'node:net'
import { silentLog } from 'holdfast'
import { holdfast as onKysely } from 'holdfast/kysely'
import { holdfast as onPg } from 'holdfast/pg'
import { Kysely, PostgresDialect, sql } from 'kysely'
import pg from 'pg'
import * as v from 'valibot'
import { describe, expect, it } from 'vitest'
import { freshDatabase } from '#support/postgres'
import { until } from '#support/wait'
import { holdfast as command } from '../../cli/run.ts'
import { BLOCKED, lockOutbox, ordersOf, type Shop, startShop, WAITING, write } from './server.ts'

const UNCONFIRMED = { code: 'COMMIT_UNKNOWN', message: expect.stringContaining('synchronous standby') }
const STANDBY = 'synchronous_standby_names'

/** Publishes an event, and aborts once `condition` has a row. `beforeConnect` delays each later connection. */
async function publishAndAbort(
  shop: Shop,
  condition: string,
  { max = 2, beforeConnect = async () => {} } = {},
) {
  const aborter = new AbortController()
  function stream(): Socket {
    const socket = new Socket()
    if (!aborter.signal.aborted) return socket
    const open = socket.connect.bind(socket)
    return Object.assign(socket, {
      connect: (port: number, host: string) => beforeConnect().then(() => open(port, host)),
    })
  }
  const pool = new pg.Pool({ connectionString: shop.url, max, stream, idleTimeoutMillis: 0 })
  const hf = onPg(pool, { log: silentLog })
  await Promise.all([pool.query('select'), pool.query('select')])
  const orders = hf.topic('orders', { events: { placed: v.string() }, key: String })
  const outcome = hf
    .transaction((tx) => orders.publish(tx, 'placed', 'o-1'), { signal: aborter.signal })
    .then(
      () => 'confirmed',
      (error) => error,
    )
  await shop.waitFor(condition)
  aborter.abort('aborted')
  return outcome.finally(() => hf.close().then(() => pool.end()))
}

describe('while the synchronous standby is absent', () => {
  it('leaves an aborted commit waiting, even if no other connection is available', async (test) => {
    const shop = await startShop(test)
    await shop.set(STANDBY, 'absent')
    expect(await publishAndAbort(shop, WAITING)).toMatchObject(UNCONFIRMED)
    const beforeConnect = async () => void (await shop.operator('alter role shop connection limit 0'))
    expect(await publishAndAbort(shop, `${WAITING} offset 1`, { max: 1, beforeConnect })).toMatchObject({
      code: 'COMMIT_UNKNOWN',
    })
    expect(await shop.operator(WAITING)).toHaveLength(2)
    expect(await shop.operator('select from holdfast.holdfast_outbox')).toEqual([])
  })

  it('cancels a write that waits for a lock, but distrusts a success that follows', async (test) => {
    const shop = await startShop(test)
    await shop.set(STANDBY, 'absent')
    const blocker = await lockOutbox(shop)
    expect(await publishAndAbort(shop, BLOCKED)).toBe('aborted')
    expect(await shop.operator(BLOCKED)).toEqual([])

    async function beforeConnect(): Promise<void> {
      await blocker.query('rollback')
      await until(async () => (await blocker.query(WAITING)).rowCount)
    }
    expect(await publishAndAbort(shop, BLOCKED, { beforeConnect })).toMatchObject(UNCONFIRMED)
  })

  it('names the standby in status and doctor, and does not end a session that waits for it', async (test) => {
    const shop = await startShop(test)
    await shop.set(STANDBY, 'absent')
    const order = () =>
      shop.hf.once({ scope: 'test', idempotencyKey: 'k' }, write('order'), { timeoutMs: 300_000 })
    const orders = Promise.all([order(), order()])
    await shop.waitFor(
      "select from pg_stat_activity where wait_event_type = 'Lock' and query_start < now() - interval '1 s'",
    )
    await shop.waitFor(`${WAITING} and query_start < now() - interval '1 s'`)
    for (const name of ['status', 'doctor']) {
      const { out } = await command([name, '--store', shop.url])
      expect.soft(out.replaceAll(/\s+/g, ' ')).toContain('waiting for a synchronous standby')
    }
    const ids = (await shop.operator(WAITING)).map(({ pid }) => String(pid))
    // Without this setting, the action's audit record would wait for the standby too.
    const store = `${shop.url}?options=-c%20synchronous_commit%3Dlocal`
    const { out, err } = await command(['sessions', 'end', ...ids, '--store', store])
    expect.soft(out + err).toContain('nothing was changed')
    expect(await shop.effects()).toEqual([])
    await shop.set(STANDBY, '')
    await orders
    expect(await shop.effects()).toEqual(['order'])
  })

  it('resumes by itself after abandoned sessions have used up the connections', async (test) => {
    const shop = await startShop(test)
    const { hf } = shop
    const orders = ordersOf(hf)
    const job = hf.job('ship', (id: string, { transaction }) => transaction('ship', write(`shipped ${id}`)))
    await hf
      .worker([
        job,
        orders.consumer('shipping', { placed: async (tx, id) => void (await job.start(tx, id)) }),
      ])
      .start()
    await shop.operator('alter role shop connection limit 14')
    await shop.set(STANDBY, 'absent')
    const order = (id: string, timeoutMs?: number) =>
      hf.once(
        { scope: 'test', idempotencyKey: id },
        async (tx) => void (await orders.publish(tx, 'placed', id)),
        {
          timeoutMs,
        },
      )
    const ids: string[] = []
    const errors: string[] = []
    await until(
      () => {
        const id = `o-${ids.length}`
        ids.push(id)
        order(id, 1_000).then(
          () => errors.push('confirmed'),
          (error) => errors.push(error.message),
        )
        return errors.some((error) => /no free connections|^confirmed/.test(error))
      },
      { intervalMs: 150 },
    )
    expect.soft(errors).not.toContain('confirmed')

    await shop.set(STANDBY, '')
    for (const id of ids) await until(() => order(id).then(() => true), { intervalMs: 100 })
    await expect.poll(shop.effects, { interval: 200 }).toEqual(ids.map((id) => `shipped ${id}`).sort())
  })
})

it.each(['pg', 'Kysely'])("cancels a slow statement of %s through the pool's stream", async (library) => {
  await using database = await freshDatabase('migrated')
  const url = new URL(database.url)
  const { hostname, port } = url
  // Like Cloud SQL's connector, this socket connects by itself, and the pool's own address leads nowhere.
  function stream(): Socket {
    const socket = connect(Number(port), hostname)
    return Object.assign(socket, { connect: () => socket })
  }
  url.port = '1'
  const pool = new pg.Pool({ connectionString: url.href, stream, max: 1 })
  const plain = onPg(pool, { log: silentLog })
  const kysely = onKysely(new Kysely({ dialect: new PostgresDialect({ pool }) }), { pool, log: silentLog })
  const run = (text: string, timeoutMs?: number) =>
    library === 'pg'
      ? plain.transaction((tx) => tx.query(text), { timeoutMs })
      : kysely.transaction((tx) => sql.raw(text).execute(tx), { timeoutMs })
  await run('select')
  const error = await run('select pg_sleep(60)', 1_000).catch((error) => error)
  const running = await pool.query(
    "select from pg_stat_activity where datname = current_database() and wait_event = 'PgSleep'",
  )
  await pool.end()
  expect([error.code, error.details.unanswered, running.rows]).toEqual(['TRANSACTION_TIMEOUT', undefined, []])
})
