/** On node:http and Express 4, a handler that rejects ends the process. Nothing that a client sends may cause that. */
import { once } from 'node:events'
import { createServer, type RequestListener } from 'node:http'
import { type AddressInfo, connect } from 'node:net'
import type express from 'express'
// @ts-expect-error: the alias of Express 4 has no types, and those of Express 5 fit
import untyped from 'express4'
import { createStudio } from 'holdfast/admin'
import { idempotent, sagaStep, toNodeHandler } from 'holdfast/http'
import { createReplica, handlePeerRequest } from 'holdfast/replica'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { fc } from '#support/random/fast-check'
import { until } from '#support/wait'
import { silentLog } from '../../../src/index.ts'
import { freshShop } from '../messages/shop.ts'

const express4: typeof express = untyped

type Handler = (request: never, response: never, next: never) => Promise<unknown>

const HOSTS = {
  'node:http': (handler: RequestListener) => handler,
  'Express 4': (handler: RequestListener) => express4().set('env', 'test').use(handler),
  'Express 4 with body parsers': (handler: RequestListener) =>
    express4()
      .set('env', 'test')
      .use(express4.json(), express4.urlencoded({ extended: true }), express4.raw({ type: 'multipart/*' }))
      .use(handler),
}

const LISTENERS = ['participant', 'idempotent', 'studio', 'replica'] as const

async function serve(host: keyof typeof HOSTS, listener: (typeof LISTENERS)[number]) {
  const warnings: unknown[] = []
  const warn = (...parts: unknown[]) => void warnings.push(parts)
  const log = { ...silentLog, warn, error: warn }
  const { hf } = await freshShop('sqlite', { log })
  const printed = vi.spyOn(console, 'error').mockImplementation(warn)
  onTestFinished(() => printed.mockRestore())
  const replica = createReplica(hf, {
    id: 'a',
    members: ['a', 'b'],
    collections: { notes: { merge: 'last-writer-wins' } },
  })
  const handlers: Record<typeof listener, Handler> = {
    participant: toNodeHandler(sagaStep(hf, { do: () => 'charged' })),
    idempotent: toNodeHandler(
      idempotent(hf, { scope: (request) => request.headers.get('user') as string }, async (_, request) =>
        Response.json(await request.json()),
      ),
    ),
    studio: createStudio(hf, { authorize: () => 'ada', log }),
    replica: toNodeHandler(async (request) => {
      const { status, body } = await handlePeerRequest(replica, await request.text())
      return new Response(body, { status })
    }),
  }
  const calls = { begun: 0, ended: 0, rejections: [] as unknown[] }
  const watched = (...given: unknown[]) => {
    calls.begun += 1
    handlers[listener](...(given as Parameters<Handler>))
      .catch((error) => {
        calls.rejections.push(error)
        server.closeAllConnections()
      })
      .finally(() => calls.ended++)
  }
  const server = createServer(HOSTS[host](watched)).listen(0, '127.0.0.1')
  await once(server, 'listening')
  onTestFinished(() => void server.close().closeAllConnections())
  const open = () => connect((server.address() as AddressInfo).port, '127.0.0.1').on('error', () => {})

  /** Returns the status, or NaN if the server has only closed the connection. */
  async function send(parts: Partial<Parts>): Promise<number> {
    const socket = open()
    socket.write(bytesOf(parts))
    const first = await new Promise((resolve) => socket.on('data', resolve).on('close', resolve))
    socket.destroy()
    return Number(String(first).split(' ')[1])
  }
  const settled = () => until(() => calls.ended === calls.begun)
  return { open, send, calls, settled, warnings }
}

interface Parts {
  readonly method: string
  readonly target: string
  readonly headers: Readonly<Record<string, string>>
  readonly body: string
}

const VALID_HEADERS = {
  host: 'localhost',
  origin: 'http://localhost',
  'content-type': 'application/json',
  user: 'ada',
  'idempotency-key': 'key',
  'holdfast-saga': 'saga',
  'holdfast-step': 'charge',
  'holdfast-phase': 'do',
  'holdfast-epoch': '1',
}

function bytesOf({ method = 'POST', target = '/?do=plan', headers, body = '{}' }: Partial<Parts>): Buffer {
  const all = { ...VALID_HEADERS, 'content-length': Buffer.byteLength(body, 'latin1'), ...headers }
  const lines = Object.entries(all).map(([name, value]) => `${name}: ${value}\r\n`)
  return Buffer.from(`${method} ${target} HTTP/1.1\r\n${lines.join('')}\r\n${body}`, 'latin1')
}

const odd = fc.oneof(
  fc.constantFrom('', '%', '%00', '%ff', '\xff', '[', 'a:b@c', '"', '9'.repeat(30), 'x'.repeat(3_000)),
  fc.constantFrom(
    'multipart/form-data',
    'multipart/form-data; boundary=b',
    'application/x-www-form-urlencoded',
  ),
  fc.constantFrom('application/json; charset=utf-7', 'text/plain', 'gzip'),
  fc.string(),
)

const requests = fc.record(
  {
    method: fc.constantFrom('POST', 'POST', 'GET', 'HEAD', 'PUT', 'TRACE', 'OPTIONS', 'PROPFIND'),
    target: fc
      .tuple(
        fc.constantFrom('/', '//', '*', 'http://', 'http://a:b@c/', '/?read=sagas&input=', '/?do=act&'),
        odd,
      )
      .map((parts) => parts.join('')),
    headers: fc.dictionary(fc.constantFrom(...Object.keys(VALID_HEADERS), 'content-encoding'), odd, {
      maxKeys: 2,
    }),
    body: fc.oneof(odd, fc.json(), fc.constant(`${'['.repeat(20_000)}${']'.repeat(20_000)}`)),
  },
  { requiredKeys: [] },
)

describe.each(Object.keys(HOSTS) as (keyof typeof HOSTS)[])('hostile HTTP requests on %s', (host) => {
  it.each(LISTENERS)('no request makes the %s handler reject', async (listener) => {
    const { send, calls, settled } = await serve(host, listener)
    for (const request of await fc.sample(requests, { numRuns: 100 })) await send(request)
    await settled()
    expect(calls.begun).toBeGreaterThan(30)
    expect(calls.rejections).toEqual([])
  })

  it.each(LISTENERS)('the %s handler responds with 400 to a body that cannot be parsed', async (listener) => {
    const { send } = await serve(host, listener)
    expect(await send({ body: '{"a":' })).toBe(400)
    if (listener !== 'studio') expect(await send({ method: 'TRACE' })).toBe(400)
  })

  it.each(LISTENERS)('the %s handler ends quietly if an upload is aborted', async (listener) => {
    const { open, calls, settled, warnings } = await serve(host, listener)
    const socket = open()
    // Except for the studio, use a content type that no body parser accepts, so that the handler reads the
    // body itself.
    const type = listener === 'studio' ? 'application/json' : 'application/order+json'
    socket.write(bytesOf({ headers: { 'content-length': '100', 'content-type': type } }))
    if (listener !== 'studio' || !host.includes('parsers')) await until(() => calls.begun === 1)
    socket.destroy()
    await settled()
    expect([calls.rejections, warnings]).toEqual([[], []])
  })
})

it('passes the error of a route to the error handler of Express 4, and responds with 500 on node:http', async () => {
  const printed = vi.spyOn(console, 'error').mockImplementation(() => {})
  onTestFinished(() => printed.mockRestore())
  const handler = toNodeHandler(() => Promise.reject(new Error('out of stock')))
  const app = express4()
    .use(handler)
    .use(((error, _, response, _next) =>
      response.status(409).end(error.message)) as express.ErrorRequestHandler)
  const answers = []
  for (const listener of [app, handler]) {
    const server = createServer(listener).listen(0, '127.0.0.1')
    await once(server, 'listening')
    onTestFinished(() => void server.close().closeAllConnections())
    const response = await fetch(`http://127.0.0.1:${(server.address() as AddressInfo).port}`)
    answers.push([response.status, (await response.text()).includes('out of stock')])
  }
  expect(answers).toEqual([
    [409, true],
    [500, false],
  ])
  expect(printed).toHaveBeenCalledExactlyOnceWith(expect.stringContaining('out of stock'))
})
