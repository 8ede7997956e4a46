import { brotliDecompressSync } from 'node:zlib'
import 'reflect-metadata'
import type { RequestListener } from 'node:http'
import { getRequestListener } from '@hono/node-server'
import { All, Controller, Module, Req, Res } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import express from 'express'
import fastify, { type FastifyRequest } from 'fastify'
import { type Context, Hono } from 'hono'
import { beforeEach, describe, expect, it, vi } from 'vitest'
import { freshStore } from '#support/stores'
import type { Store } from '../../src/store/store.ts'
import type { StudioOptions } from '../../src/studio/options.ts'
import { ACTIONS, READS } from '../../src/studio/protocol.ts'
import { type OnStores, studio } from '../admin/on-store.ts'
import { type HeaderValues, listen, proxyTo, readUrl, send } from './http.ts'

const CANCEL = { action: 'work.cancel', filter: { ids: ['order-1'] } }
const ADA = { 'x-user': 'ada' }
const PATH = '/ops/holdfast'

let store: Store
beforeEach(async () => {
  const fresh = await freshStore('sqlite')
  store = fresh.store
  const order = fresh.hf.saga('order', async (_, _input: { card: string }) => {})
  await order.start(fresh.hf, { card: 'secret-card' }, { id: 'order-1' })
  return () => fresh[Symbol.asyncDispose]()
})

const serve = (options: Partial<OnStores<StudioOptions>> = {}) =>
  listen(studio(store, { authorize: () => 'ada', ...options }))
const isCancelled = async () =>
  (await store.query("select 1 from holdfast_work where state = 'cancelled'")).length > 0

async function planCancel(url: string, headers: HeaderValues = {}) {
  const reply = await send(`${url}?do=plan`, headers, CANCEL)
  expect(reply.json()).toMatchObject({ count: { value: 1 } })
  return { id: reply.json().id, action: CANCEL.action }
}

describe('mounting the studio', () => {
  // Each `authorize` uses a framework-specific member, to prove that it receives the framework's request.
  const forExpress = () => studio(store, { authorize: (request: express.Request) => request.get('x-user') })
  const forHono = () => studio(store, { authorize: (c: Context) => c.req.header('x-user') })
  const frameworks: Record<string, () => RequestListener | Promise<RequestListener>> = {
    'node:http': () => studio(store, { authorize: (request) => request.headersDistinct['x-user']?.[0] }),
    Express: () => express().use(PATH, forExpress()),
    'Express with a JSON parser': () =>
      express()
        .use(express.json({ limit: '1mb' }))
        .use(PATH, forExpress()),
    'Express with a raw parser': () =>
      express()
        .use(express.raw({ type: '*/*', limit: '1mb' }))
        .use(PATH, forExpress()),
    async Fastify() {
      const handler = studio(store, {
        authorize: (request: FastifyRequest) => request.raw.headersDistinct['x-user']?.[0],
      })
      const app = fastify()
      app.register(async (scope) => void scope.all('/', handler), { prefix: PATH })
      await app.ready()
      return app.routing
    },
    Hono: () => getRequestListener(new Hono().all(`${PATH}/*`, forHono()).fetch),
    'Hono with a middleware that reads the body': () =>
      getRequestListener(
        new Hono().post('*', (c, next) => c.req.json().then(next)).all(`${PATH}/*`, forHono()).fetch,
      ),
    'the Fetch API': () =>
      getRequestListener(studio(store, { authorize: (request: Request) => request.headers.get('x-user') })),
    async NestJS() {
      const handler = forExpress()
      class StudioController {
        serve(request: express.Request, response: express.Response) {
          return handler(request, response)
        }
      }
      class AppModule {}
      const { prototype } = StudioController
      Req()(prototype, 'serve', 0)
      Res()(prototype, 'serve', 1)
      All()(prototype, 'serve', { value: prototype.serve })
      Controller(PATH)(StudioController)
      Module({ controllers: [StudioController] })(AppModule)
      const app = await NestFactory.create(AppModule, { logger: false, abortOnError: false })
      await app.init()
      return app.getHttpAdapter().getInstance()
    },
  }

  it.each(Object.entries(frameworks))('serves the page, data and actions in %s', async (_, mount) => {
    using server = await listen(await mount())
    const url = server.url + PATH
    for (const address of [url, `${url}/`]) {
      expect((await send(address)).status).toBe(403)
      expect(await (await fetch(address, { headers: ADA })).text()).toMatch(/^<!doctype html>/)
      expect((await send(readUrl(address, 'workItem', 'order-1'), ADA)).json().state).toBe('queued')
    }
    const large = { ...CANCEL, padding: 'x'.repeat(101_000) }
    expect((await send(`${url}?do=plan`, { ...ADA, 'transfer-encoding': 'chunked' }, large)).status).toBe(413)
    await send(`${url}?do=act`, ADA, await planCancel(url, ADA))
    expect(await isCancelled()).toBe(true)
    expect((await send(readUrl(url, 'workItem', 'order-1'), ADA)).json().state).toBe('cancelled')
    expect((await send(readUrl(url, 'audit'), ADA)).json().items).toMatchObject([
      { actor: 'ada', action: 'work.cancel' },
    ])
  })

  it('runs actions behind a TLS-terminating proxy that keeps or replaces the Host header', async () => {
    const headers = { host: 'admin.example.com', origin: 'https://admin.example.com' }
    using server = await serve({ origins: [headers.origin] })
    using proxy = await listen(proxyTo(server.url))
    const plan = await planCancel(server.url, headers)
    expect(
      (await send(`${server.url}?do=act`, { ...headers, origin: 'http://admin.example.com' }, plan)).status,
    ).toBe(403)
    await send(`${proxy.url}${PATH}?do=act`, headers, plan)
    expect(await isCancelled()).toBe(true)
  })
})

describe('the security of the studio', () => {
  it('does not start without authorize', () => {
    expect(() => studio(store, {} as never)).toThrow(/authorize must be a function/)
  })

  it.each([false, undefined, '', true, {}])(
    'denies all reads, including cached reads, if authorize returns %j',
    async (decision) => {
      const authorize = vi.fn().mockResolvedValueOnce('ada').mockResolvedValue(decision)
      using server = await serve({ authorize })
      expect((await send(readUrl(server.url, 'overview'))).status).toBe(200)
      for (const name of [...READS, 'access'])
        expect((await send(readUrl(server.url, name))).status).toBe(403)
    },
  )

  it('denies access and hides the error if authorize throws', async () => {
    using server = await serve({ authorize: () => Promise.reject(new Error('password')) })
    expect(await send(readUrl(server.url, 'overview'))).toMatchObject({
      status: 500,
      text: expect.not.stringContaining('password'),
    })
  })

  it('authorizes each batch of a bulk action, and rejects a plan whose action was changed', async () => {
    let denied = ''
    using server = await serve({ authorize: (_, action) => action !== denied && 'ada' })
    const plan = await planCancel(server.url)
    denied = plan.action
    expect((await send(`${server.url}?do=act`, {}, plan)).status).toBe(403)
    expect((await send(`${server.url}?do=act`, {}, { ...plan, action: 'work.retry' })).status).toBe(400)
    expect((await send(`${server.url}?do=act`, {}, { ...plan, action: 'read' })).status).toBe(404)
    expect(await isCancelled()).toBe(false)
  })

  it('rejects every action if it is read-only', async () => {
    using server = await serve({ readOnly: true })
    for (const action of ACTIONS)
      for (const step of ['plan', 'act'])
        expect((await send(`${server.url}?do=${step}`, {}, { ...CANCEL, action })).status).toBe(403)
  })

  it('does not act on GET', async () => {
    using server = await serve()
    const plan = await planCancel(server.url)
    expect((await send(`${server.url}?do=act`, { 'content-type': 'application/json' })).status).toBe(405)
    for (const name of ['act', 'plan', 'constructor'])
      expect((await send(readUrl(server.url, name, plan))).status).toBe(404)
    expect(await isCancelled()).toBe(false)
  })

  it.each<[HeaderValues, number]>([
    [{ 'content-type': 'text/plain; application/json' }, 415],
    [{ 'content-type': 'application/x-www-form-urlencoded' }, 415],
    [{ 'content-type': undefined }, 415],
    [{ origin: 'https://evil.example' }, 403],
    [{ origin: 'http://127.0.0.1:1' }, 403],
    [{ origin: 'null' }, 403],
    [{ origin: undefined }, 403],
    [{ 'sec-fetch-site': 'same-site' }, 403],
    [{ host: 'evil.example', origin: 'http://evil.example' }, 421],
  ])('rejects an action with %o', async (headers, status) => {
    using server = await serve()
    expect((await send(`${server.url}?do=act`, headers, await planCancel(server.url))).status).toBe(status)
    expect(await isCancelled()).toBe(false)
  })

  it('rejects reads after DNS rebinding and from other origins', async () => {
    using server = await serve()
    const url = readUrl(server.url, 'overview')
    for (const host of ['evil.example', '127.0.0.1.evil.example', 'localhost.evil.example'])
      expect((await send(url, { host, 'x-forwarded-host': 'localhost' })).status).toBe(421)
    expect((await send(url, { origin: 'https://evil.example' })).status).toBe(403)
  })

  it('rejects an empty filter', async () => {
    using server = await serve()
    expect((await send(`${server.url}?do=plan`, {}, { ...CANCEL, filter: {} })).status).toBe(400)
  })

  it('sets headers on every response that forbid external scripts, framing, MIME sniffing and caching', async () => {
    using server = await serve()
    for (const query of ['', '?read=overview', '?read=nothing']) {
      const { headers } = await send(server.url + query)
      expect(headers).toMatchObject({
        'cache-control': 'no-store',
        'x-frame-options': 'DENY',
        'x-content-type-options': 'nosniff',
      })
      expect(headers['content-security-policy']).toMatch(/default-src 'none'.*frame-ancestors 'none'/)
      expect(headers['content-security-policy']).not.toMatch(/unsafe-|\*/)
    }
  })

  it('redacts data before it leaves the server or is searched', async () => {
    using server = await serve({ redact: () => 'hidden' })
    const details = await send(readUrl(server.url, 'workItem', 'order-1'))
    expect(details.json().input.text).toContain('hidden')
    expect(details.text).not.toContain('secret-card')
    expect((await send(readUrl(server.url, 'find', 'secret-card'))).json().work).toEqual([])
  })
})

it('sends the first view in less than 65 kB', async () => {
  using server = await serve()
  const replies = await Promise.all(
    ['', '?read=access', '?read=overview'].map((query) =>
      send(server.url + query, { 'accept-encoding': 'gzip, deflate, br, zstd' }),
    ),
  )
  expect(replies.map(({ status }) => status)).toEqual([200, 200, 200])
  expect(brotliDecompressSync(replies[0]?.bytes as Buffer).toString()).toContain('<title>Holdfast</title>')
  expect(Buffer.concat(replies.map(({ bytes }) => bytes)).length).toBeLessThan(65_000)
})

it('shares one database read among ten pages', async () => {
  const redact = vi.fn((value) => value)
  const clock = { ...store.clock, monotonic: () => 0 }
  const frozen = new Proxy(store, { get: (_, name) => (name === 'clock' ? clock : Reflect.get(store, name)) })
  using server = await listen(studio(frozen, { authorize: () => 'ada', redact }))
  await Promise.all(Array.from({ length: 10 }, () => send(readUrl(server.url, 'workItem', 'order-1'))))
  expect(redact).toHaveBeenCalledTimes(1)
})
