/**
 * A step must not run with a truncated body. If it committed, the retry with the full body would be skipped
 * as a duplicate.
 */
import { createServer } from 'node:http'
import { connect } from 'node:net'
import { text } from 'node:stream/consumers'
import express from 'express'
import { silentLog } from 'holdfast'
import { sagaStep, toNodeHandler } from 'holdfast/http'
import { expect, it } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { listen } from './listen.ts'

const headersOf = (saga: string) => ({
  'content-type': 'application/json',
  'holdfast-saga': saga,
  'holdfast-step': 'debit',
  'holdfast-phase': 'do',
  'holdfast-epoch': '1',
})

/** Sends a call, and ends the sending side if the body is shorter than announced. */
async function send(url: string, saga: string, framing: string, body: string): Promise<void> {
  const socket = connect(Number(new URL(url).port), '127.0.0.1')
  const headers = Object.entries(headersOf(saga)).map(([name, value]) => `${name}: ${value}`)
  const head = ['POST / HTTP/1.1', 'host: shop', 'connection: close', ...headers, framing]
  socket.write(`${head.join('\r\n')}\r\n\r\n${body}`, 'latin1')
  if (saga.startsWith('cut')) socket.end()
  await text(socket).catch(() => {})
}

const BODIES = {
  empty: ['content-length: 0', ''],
  'empty and chunked': ['transfer-encoding: chunked', '0\r\n\r\n'],
  'cut off': ['content-length: 4', '12'],
  'cut off and chunked': ['transfer-encoding: chunked', '2\r\n12\r\n'],
  chunked: ['transfer-encoding: chunked', '2\r\n12\r\n2\r\n50\r\n0\r\n\r\n'],
} as const

it.for(['node:http', 'express.json()'])('runs a step only with its complete body on %s', async (server) => {
  await using opened = await freshHoldfast('sqlite')
  const inputs: Record<string, unknown[]> = {}
  const step = toNodeHandler(
    sagaStep(opened.hf, {
      do(_, input, { saga }) {
        inputs[saga] = [...(inputs[saga] ?? []), input]
      },
    }),
  )
  const app = express()
    .use(express.json({ strict: false }))
    .post('/', step)
    .use(
      ((_error, _request, response, _next) => void response.sendStatus(400)) as express.ErrorRequestHandler,
    )
  await using service = await listen(createServer(server === 'node:http' ? step : app))
  for (const [saga, [framing, body]] of Object.entries(BODIES)) {
    await send(service.url, saga, framing, body)
    await fetch(service.url, { method: 'POST', headers: headersOf(saga), body: '1250' })
  }
  expect(inputs).toEqual(Object.fromEntries(Object.keys(BODIES).map((saga) => [saga, [1250]])))
})

it.for([
  ['is empty', '', {}],
  ['was cut off', '12', { 'content-length': '4' }],
  ['is not valid JSON', Buffer.from('"Zoë"', 'latin1'), {}],
] as const)('says that a body %s', async ([problem, body, more]) => {
  await using opened = await freshHoldfast('sqlite')
  const step = sagaStep(opened.hf, { do: () => 'ran' })
  const headers = { ...headersOf('order-1'), ...more }
  const response = await step(new Request('http://shop/', { method: 'POST', headers, body }))
  expect([response.status, await response.text()]).toEqual([400, expect.stringContaining(problem)])
})

const LONG_ID = '4611686018427387905'

const SERVERS = ['node:http', 'express.json()', 'express.raw()']

it.for(SERVERS)('never runs a step with a rounded integer on %s', async (server) => {
  await using opened = await freshHoldfast('sqlite')
  const inputs: unknown[] = []
  const record = (_: unknown, input: unknown) => void inputs.push(input)
  const step = toNodeHandler(sagaStep(opened.hf, { do: record, compensate: record }))
  const parser = server === 'express.raw()' ? express.raw({ type: 'application/json' }) : express.json()
  const app = express().use(parser).post('/', step)
  await using service = await listen(createServer(server === 'node:http' ? step : app))
  async function call(saga: string, phase: string, id: string | number) {
    const headers = { ...headersOf(saga), 'holdfast-phase': phase }
    const response = await fetch(service.url, { method: 'POST', headers, body: `[${id}]` })
    return [response.status, await response.text()]
  }
  const rejected = [400, expect.stringContaining('send it as a string')]
  const accepted = [200, expect.any(String)]

  for (const id of [LONG_ID, `-${LONG_ID}`]) expect(await call('a', 'do', id)).toEqual(rejected)
  // If the caller did not get that response, it compensates the step, which must not leave its saga stuck.
  expect(await call('a', 'compensate', LONG_ID)).toEqual(accepted)
  expect(await call('b', 'do', `"${LONG_ID}", ${Number.MAX_SAFE_INTEGER}, ${0.1 + 0.2}`)).toEqual(accepted)
  expect(await call('b', 'compensate', LONG_ID)).toEqual(rejected)
  expect(inputs).toEqual([[LONG_ID, Number.MAX_SAFE_INTEGER, 0.1 + 0.2]])
  // JavaScript has written this number itself. After a body parser, it looks exactly like a rounded one.
  const needsRawBody = [400, expect.stringContaining('mount this route without the parser')]
  expect(await call('c', 'do', 2 ** 62)).toEqual(server === 'express.json()' ? needsRawBody : accepted)
})

it('logs which call has failed', async () => {
  const lines: unknown[] = []
  await using opened = await freshHoldfast('sqlite', {
    log: { ...silentLog, error: (...line) => void lines.push(line) },
  })
  const step = sagaStep(opened.hf, { do: () => Promise.reject(new Error('no rate')) })
  await step(new Request('http://shop/', { method: 'POST', headers: headersOf('order%201'), body: '1' }))
  expect(lines).toMatchObject([['a step failed', { saga: 'order 1', step: 'debit', phase: 'do' }]])
})
