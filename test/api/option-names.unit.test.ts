import { directBroker, holdfast } from 'holdfast'
import { expect, it } from 'vitest'
import { z } from 'zod'

const hf = holdfast('sqlite:never-opened.db')
const orders = hf.topic('orders', { events: { placed: z.string() }, key: (id) => id })
const consumer = (options: object) => orders.consumer('billing', { placed() {} }, options)
const saga = (options: object) => hf.saga('order', async () => {}, options)
const job = (options: object) => hf.job('mail', () => {}, options)

it.each<[given: string, meant: string, call: () => unknown]>([
  ['concurrency', 'concurrencyPerWorker', () => consumer({ concurrency: 4 })],
  ['concurrency', 'concurrencyPerBatch', () => directBroker({ handle() {}, concurrency: 4 } as never)],
  ['timeoutMs', 'totalTimeoutMs', () => saga({ timeoutMs: 1 })],
  ['timeoutMs', 'totalTimeoutMs', () => saga({}).start(hf, undefined, { timeoutMs: 1 } as never)],
  ['timeoutMs', 'totalTimeoutMs', () => job({}).start(hf, undefined, { timeoutMs: 1 } as never)],
  ['timeoutMs', 'handlerTimeoutMs', () => consumer({ timeoutMs: 1 })],
  ['debounce.timeoutMs', 'maxDelayMs', () => job({ debounce: { periodMs: 1, timeoutMs: 2 } })],
  ['onFailure', 'whileRetrying', () => consumer({ onFailure: 'skip' })],
  ['relay.onFailure', 'whileRetrying', () => hf.worker([], { relay: { onFailure: 'skip' } as never })],
])('rejects %s, which is an option of another call, and suggests %s', async (given, meant, call) => {
  await expect(async () => call()).rejects.toThrow(`unknown option "${given}" (use "${meant}")`)
})

it('the error for an unknown option does not suggest a similar name that means something else', () => {
  expect(() => job({ retry: { timeoutMs: 1 } })).toThrow('unknown option "retry.timeoutMs" (known: ')
  expect(() => consumer({ onFailure() {} })).toThrow('unknown option "onFailure" (known: ')
})
