/**
 * Follows one order with the OpenTelemetry SDKs of both languages. A saga in TypeScript calls a Python service,
 * whose events and transactions go through `holdfast serve` over HTTP and Thrift, and end at a consumer in TypeScript.
 */
import { readFileSync } from 'node:fs'
import { expect, it, onTestFinished } from 'vitest'
import { z } from 'zod'
import { tempFolder } from '#support/files'
import { freshHoldfast } from '#support/fresh-holdfast'
import { freePorts, isListening } from '#support/ports'
import { until } from '#support/wait'
import { serve } from '../../cli/serving.ts'
import { type EndedSpan, inSpan, pathsOf, startTracing } from '../../integrations/opentelemetry/tracing.ts'
import { startPython } from './python.ts'

const STEP = 'request > saga checkout reserve do'

it('records one trace for one order', async () => {
  const folder = tempFolder('spans')
  onTestFinished(folder.remove)
  const spans = await placeOrder(folder.file('spans'))
  for (const line of readFileSync(folder.file('spans'), 'utf8').trim().split('\n'))
    spans.push(JSON.parse(line))

  const reserved = `${STEP} > step reserve do > process stock`
  expect(pathsOf(spans)).toEqual([
    'request',
    STEP,
    `${STEP} > step reserve do`,
    reserved,
    `${reserved} > process packing`,
    `${reserved} > process packing > process shipping`,
    `${reserved} > process packing > step ship do`,
    `${reserved} > step pack do`,
  ])
  expect(new Set(spans.map(({ traceId }) => traceId)).size).toBe(1)
})

it('passes the trace through a Python service that lacks OpenTelemetry', async () => {
  expect(pathsOf(await placeOrder(''))).toEqual(['request', STEP, `${STEP} > process shipping`])
})

/** Returns the spans of this process. Python writes its own to `spansPath`, if that is not empty. */
async function placeOrder(spansPath: string): Promise<EndedSpan[]> {
  await using orders = await freshHoldfast('sqlite')
  await using stock = await freshHoldfast('postgres')
  using tracing = startTracing()
  const [http = 0, thrift = 0] = await freePorts(2)
  const server = await serve({
    store: stock.url,
    services: {
      http: { url: `http://127.0.0.1:${http}`, topics: ['stock'] },
      thrift: { url: `thrift://127.0.0.1:${thrift}`, topics: ['packing'] },
    },
  })
  const python = startPython(
    'traced_service.py',
    stock.url,
    `${http}`,
    `${thrift}`,
    `${server.port}`,
    spansPath,
  )
  await until(() => isListening(thrift))

  const checkout = orders.hf.saga('checkout', (s, order: string) =>
    s.thrift('reserve', { url: `thrift://127.0.0.1:${thrift}/reserve`, input: order, compensate: false }),
  )
  const shipping = stock.hf.topic('shipping', {
    events: { completed: z.object({ id: z.string() }) },
    key: ({ id }) => id,
  })
  await stock.hf.worker([shipping.consumer('mail', { completed() {} })]).start()
  await orders.hf.worker([checkout]).start()
  await inSpan('request', () => checkout.run('o-1'))
  await until(() => tracing.spans().some(({ name }) => name === 'process shipping'))
  await server.stop()
  await python.kill()
  return tracing.spans()
}
