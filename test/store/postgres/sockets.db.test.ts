/** What Holdfast sets on the sockets of a pool. test/system/network has the faults that need these settings. */
import dns from 'node:dns'
import { Socket } from 'node:net'
import { holdfast } from 'holdfast/pg'
import pg from 'pg'
import { afterEach, expect, it, vi } from 'vitest'
import type { Foreign } from '#support/foreign'
import { freshPool } from '#support/postgres'
import { tcpProxy } from '#support/tcp-proxy'
import { until } from '#support/wait'

afterEach(() => {
  vi.useRealTimers()
  vi.restoreAllMocks()
})

const useFakeTimeouts = () => vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] })

it.for<[pg.PoolConfig, unknown]>([
  [{}, [true, 30_000]],
  [{ keepAlive: true }, [true, 0]],
  [{ keepAlive: true, keepAliveInitialDelayMillis: 5_000 }, [true, 5_000]],
  [{ keepAlive: false }, undefined],
  [{ stream: () => new Socket() }, undefined],
])('with the options %o, sets keepalive to %o on old and new connections', async ([options, expected]) => {
  await using database = await freshPool(options, 'migrated')
  const { mock } = vi.spyOn(Socket.prototype, 'setKeepAlive')
  await database.pool.query('select 1')
  holdfast(database.pool)
  const clients: Foreign[] = await Promise.all([database.pool.connect(), database.pool.connect()])
  for (const client of clients) client.release()
  const settings = clients.map(({ connection }) => mock.calls[mock.contexts.lastIndexOf(connection.stream)])
  expect(settings).toEqual([expected, expected])
})

it.for<[pg.PoolConfig, number]>([
  [{}, 10_000],
  [{ connectionTimeoutMillis: 60_000 }, 60_000],
])('with the options %o, times out a connection attempt after %i ms', async ([options, ms]) => {
  vi.spyOn(dns, 'lookup').mockImplementation(() => {})
  const destroy = vi.spyOn(Socket.prototype, 'destroy')
  const pool = new pg.Pool({ host: 'primary.test', ...options })
  holdfast(pool)
  useFakeTimeouts()
  const connecting = pool.connect()
  vi.advanceTimersByTime(ms - 1)
  expect(destroy).not.toHaveBeenCalled()
  vi.advanceTimersByTime(1)
  expect(destroy).toHaveBeenCalled()
  await expect(connecting).rejects.toThrow(/ETIMEDOUT|timeout/)
})

it('does not limit the wait for a login or for a busy pool', async () => {
  await using database = await freshPool({}, 'migrated')
  const url = new URL(database.url)
  await using proxy = await tcpProxy({
    target: { host: url.hostname, port: Number(url.port) },
    onChunk: () => void vi.advanceTimersByTime(60_000),
  })
  url.host = `${proxy.host}:${proxy.port}`
  const pool = new pg.Pool({ connectionString: url.href, max: 1 })
  holdfast(pool)
  useFakeTimeouts()
  const results = await Promise.all([pool.query('select 1'), pool.query('select 1')])
  expect(results.map(({ rowCount }) => rowCount)).toEqual([1, 1])
  await pool.end()
  await until(() => proxy.connections === 0)
})

it('reports ECONNABORTED on a connection as STORE_UNAVAILABLE', async () => {
  await using database = await freshPool({}, 'migrated')
  let socket: Socket
  database.pool.on('acquire', (client: Foreign) => (socket = client.connection.stream))
  const hf = holdfast(database.pool)
  const failed = hf.transaction(async (tx) => {
    await tx.query('select 1')
    const reading = tx.query('select 2')
    socket.destroy(Object.assign(new Error('read ECONNABORTED'), { code: 'ECONNABORTED' }))
    await reading
  })
  await expect(failed).rejects.toMatchObject({ code: 'STORE_UNAVAILABLE', cause: { code: 'ECONNABORTED' } })
})
