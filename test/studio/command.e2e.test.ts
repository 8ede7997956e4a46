import { randomUUID } from 'node:crypto'
import { redisLocks } from 'holdfast/redis'
import { Redis } from 'ioredis'
import { expect, it } from 'vitest'
import { tempFolder } from '#support/files'
import { locksOn } from '#support/on-store'
import { describeWith, redisServer } from '#support/servers'
import { tcpProxy } from '#support/tcp-proxy'
import { SESSION_HEADER } from '../../src/studio/protocol.ts'
import { runHoldfast } from '../cli/process.ts'
import { startCommand } from './command.ts'
import { listen, readUrl, send } from './http.ts'

const as = (secret: string) => ({ [SESSION_HEADER]: secret.replace('#token=', '') })

it('the studio command accepts each login token once, uses no session cookie, and exits cleanly on a signal', async ({
  onTestFinished,
}) => {
  const folder = tempFolder('studio')
  onTestFinished(() => folder.remove())
  const store = ['--store', `sqlite:${folder.file('shop.db')}`]
  await runHoldfast(['migrate', ...store])
  using command = startCommand(...store, '--read-only')
  const { origin, hash, hostname } = await command.address(0)
  const login = (token: string) => send(`${origin}?do=login`, as(token), {})

  expect(hostname).toBe('127.0.0.1')
  expect((await send(origin)).status).toBe(200)
  expect((await send(readUrl(origin, 'overview'))).status).toBe(403)
  expect((await send(readUrl(origin, 'overview'), as(hash))).status).toBe(403)
  expect((await login('guess')).status).toBe(403)

  const session = await login(hash)
  expect(session.headers['set-cookie']).toBeUndefined()
  expect((await login(hash)).status).toBe(403)
  expect((await login((await command.address(1)).hash)).status).toBe(200)
  expect((await send(readUrl(origin, 'overview'), as(session.json()))).status).toBe(200)
  expect((await send(readUrl(origin, 'access'), as(session.json()))).json().allowed).toEqual([])
  expect(await command.stop()).toBe(0)

  using taken = await listen(() => {})
  expect(await runHoldfast(['studio', ...store, '--port', new URL(taken.url).port])).toMatchObject({
    code: 64,
    err: expect.stringContaining('cannot listen'),
  })
})

describeWith(await redisServer(), 'locks in Redis', (url) => {
  it('lists the locks after the connection was lost', async ({ onTestFinished }) => {
    const folder = tempFolder('studio')
    const client = new Redis(url)
    onTestFinished(() => folder.remove())
    onTestFinished(() => client.disconnect())
    const store = ['--store', `sqlite:${folder.file('shop.db')}`]
    await runHoldfast(['migrate', ...store])
    const prefix = `${randomUUID()}:`
    await using locks = locksOn(redisLocks(client, { prefix }))
    await locks.acquire('invoice:42')
    const address = new URL(url)
    await using proxy = await tcpProxy({ target: { host: address.hostname, port: Number(address.port) } })
    address.host = `${proxy.host}:${proxy.port}`
    using command = startCommand(...store, '--locks', address.href, '--locks-prefix', prefix)
    const { origin, hash } = await command.address(0)
    const session = as((await send(`${origin}?do=login`, as(hash), {})).json())
    proxy.cut()
    await expect
      .poll(async () => (await send(readUrl(origin, 'locks'), session)).text)
      .toContain('invoice:42')
    expect(await command.stop()).toBe(0)
  })
})
