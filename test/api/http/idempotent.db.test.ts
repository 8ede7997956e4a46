import 'reflect-metadata'
import { once } from 'node:events'
import { createServer, type Server } from 'node:http'
import type { AddressInfo } from 'node:net'
import { getRequestListener } from '@hono/node-server'
import { Controller, Module, Post, Req, Res } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import express from 'express'
import Fastify from 'fastify'
import { sql } from 'holdfast'
import { idempotent, toNodeHandler } from 'holdfast/http'
import { Hono } from 'hono'
import { beforeAll, beforeEach, describe, expect, it } from 'vitest'
import { type FreshHoldfast, freshHoldfast } from '#support/fresh-holdfast'
import { deferred } from '../../../src/core/time/deferred.ts'

type Route = (request: Request) => Promise<Response>

/** Each function mounts the route at POST /shop/orders, as the framework's own guide does. */
const FRAMEWORKS: Record<string, (route: Route) => Server | Promise<Server>> = {
  'node:http'(route) {
    const handle = toNodeHandler(route)
    return createServer((request, response) =>
      handle(request, response).catch(() => response.writeHead(500).end()),
    )
  },
  'Express with a router and a body parser'(route) {
    const router = express.Router().post('/orders', toNodeHandler(route))
    return createServer(express().set('env', 'test').use(express.json()).use('/shop', router))
  },
  async Fastify(route) {
    const app = Fastify().post('/shop/orders', toNodeHandler(route))
    await app.ready()
    return app.server
  },
  Hono(route) {
    const app = new Hono()
      .post('/shop/orders', (c) => route(c.req.raw))
      .onError((_, c) => c.text('failed', 500))
    return createServer(getRequestListener(app.fetch, { overrideGlobalObjects: false }))
  },
  async NestJS(route) {
    class Orders {
      place(request: never, response: object) {
        return toNodeHandler(route)(request, response)
      }
    }
    const { prototype } = Orders
    Req()(prototype, 'place', 0)
    Res()(prototype, 'place', 1)
    Post('orders')(
      prototype,
      'place',
      Object.getOwnPropertyDescriptor(prototype, 'place') as PropertyDescriptor,
    )
    Controller('shop')(Orders)
    class Shop {}
    Module({ controllers: [Orders] })(Shop)
    return (await (await NestFactory.create(Shop, { logger: false })).init()).getHttpServer()
  },
}

let db: FreshHoldfast
let pause: { entered: () => void; released: Promise<void> } | undefined
let failures: ('throw' | number)[] = []

beforeAll(async () => {
  db = await freshHoldfast('postgres')
  await db.query('create table orders (id serial, dish text)')
  return () => db[Symbol.asyncDispose]()
})
beforeEach(async () => void (await db.query('truncate orders restart identity')))

const orders = async () => (await db.query('select from orders')).length

function placeOrder(options: { required?: boolean } = {}): Route {
  const scope = (request: Request) => request.headers.get('user') ?? 'ada'
  return idempotent(db.hf, { scope, maxPayloadBytes: 1_000, ...options }, async (tx, request) => {
    const { dish } = (await request.json()) as { dish: string }
    const [order] = await tx.query(sql`insert into orders (dish) values (${dish}) returning id, dish`)
    pause?.entered()
    await pause?.released
    const failure = failures.shift()
    if (failure === 'throw') throw new Error('the kitchen is closed')
    return Response.json(order, {
      status: failure ?? 201,
      headers: { location: '/orders/1', 'set-cookie': 'a=1' },
    })
  })
}

function init(key: string | undefined, dish = 'soup', more: Record<string, string> = {}): RequestInit {
  const headers = {
    'content-type': 'application/json',
    ...(key !== undefined && { 'idempotency-key': key }),
    ...more,
  }
  return { method: 'POST', headers, body: JSON.stringify({ dish }) }
}

describe.each(Object.entries(FRAMEWORKS))('an idempotent route in %s', (name, mount) => {
  let url: string
  beforeAll(async () => {
    const server = (await mount(placeOrder())).listen(0, '127.0.0.1')
    await once(server, 'listening')
    url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/shop/orders`
    return () => void server.close().closeAllConnections()
  })
  const post = (key: string | undefined, dish?: string, query = '') =>
    fetch(url + query, init(key, dish, { user: name }))

  it('replays the status, headers and body, but not the cookie', async () => {
    const [first, second] = [await post('replay'), await post('"replay"')]
    for (const response of [first, second]) {
      expect([response.status, response.headers.get('location')]).toEqual([201, '/orders/1'])
      expect(await response.json()).toEqual({ id: 1, dish: 'soup' })
    }
    const marks = ({ headers }: Response) => [headers.get('idempotent-replayed'), headers.get('set-cookie')]
    expect([marks(first), marks(second)]).toEqual([
      [null, 'a=1'],
      ['true', null],
    ])
    expect(await orders()).toBe(1)
  })

  it('rejects a missing key, a large body, and a key with another body or query', async () => {
    await post('reused')
    const refused = [
      await post(undefined),
      await post('large', 'x'.repeat(2_000)),
      await post('reused', 'pie'),
      await post('reused', 'soup', '?a=1'),
    ]
    expect(refused.map(({ status }) => status)).toEqual([400, 413, 422, 422])
    for (const { headers } of refused)
      expect(headers.get('content-type')).toMatch(/^application\/problem\+json/)
    expect(await orders()).toBe(1)
  })

  it('rolls back after an error or an error status, and accepts the retry', async () => {
    failures = ['throw', 409, 503]
    const statuses: number[] = []
    for (let attempt = 0; attempt < 5; attempt++) statuses.push((await post('retried')).status)
    expect(statuses).toEqual([500, 409, 503, 201, 201])
    expect(await orders()).toBe(1)
  })
})

// Next.js calls an exported route with a Request, as these tests do.
describe('an idempotent route that is called with a Request', () => {
  const request = (...given: Parameters<typeof init>) =>
    new Request('https://shop.test/orders', init(...given))

  it('responds with 409 while the first request runs, and replays for concurrent retries afterwards', async () => {
    const route = placeOrder()
    const [entered, released] = [deferred<void>(), deferred<void>()]
    pause = { entered: entered.resolve, released: released.promise }
    const first = route(request('slow'))
    await entered.promise
    pause = undefined
    expect((await route(request('slow'))).status).toBe(409)
    expect((await route(request('slow', 'soup', { user: 'bob' }))).status).toBe(201)
    released.resolve()
    expect((await first).status).toBe(201)
    const retries = await Promise.all([1, 2, 3, 4].map(() => route(request('slow'))))
    expect(retries.map(({ status }) => status)).toEqual([201, 201, 201, 201])
    expect(await orders()).toBe(2)
  })

  it.each(['', '""', '"open', 'a, b', 'two words', 'x'.repeat(256)])('rejects the key %j', async (key) => {
    expect((await placeOrder({ required: false })(request(key))).status).toBe(400)
  })

  it('runs each request without a key if the key is optional', async () => {
    const route = placeOrder({ required: false })
    for (const _ of [1, 2]) expect((await route(request(undefined))).status).toBe(201)
    expect(await orders()).toBe(2)
  })

  it('replays a response without a body', async () => {
    const route = idempotent(db.hf, { scope: () => 'ada' }, () => new Response(null, { status: 204 }))
    for (const _ of [1, 2]) expect((await route(request('empty'))).status).toBe(204)
  })

  it('does not put requests without an owner into one scope', async () => {
    const route = idempotent(db.hf, { scope: () => undefined as never }, () => new Response('secret'))
    await expect(route(request('anonymous'))).rejects.toMatchObject({ code: 'CONFIG_INVALID' })
  })
})
