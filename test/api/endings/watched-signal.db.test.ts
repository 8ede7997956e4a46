/** A late return is a success unless the code may have stopped because of its signal. */
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { inspect } from 'node:util'
import { describe, expect, it } from 'vitest'
import { deferred } from '../../../src/core/time/deferred.ts'
import { freshShop } from '../messages/shop.ts'
import { retry } from './shop.ts'

type Use = (context: { readonly signal: AbortSignal }) => unknown

const LOGS: Record<string, Use> = {
  'serializes its context': (context) =>
    JSON.stringify({ context }, (_, value) => typeof value === 'bigint' || value),
  'inspects a copy of its context': (context) => inspect({ ...context }),
  'takes the signal without using it': ({ signal }) => signal,
}
const USES: Record<string, Use> = {
  'checks aborted': ({ signal }) => signal.aborted,
  'reads reason': ({ signal }) => signal.reason,
  'calls throwIfAborted': ({ signal }) => signal.throwIfAborted(),
  'adds a listener': ({ signal }) => void once(signal, 'abort'),
  'sets onabort': ({ signal }) => Object.assign(signal, { onabort() {} }),
  'combines it with another signal': ({ signal }) => AbortSignal.any([signal]),
  'combines it after the timeout': ({ signal }) => void setTimeout(() => AbortSignal.any([signal]), 30),
  'builds a request with it': ({ signal }) => new Request('http://127.0.0.1/', { signal }),
  'passes a copy of its context to a timer': (context) =>
    void sleep(1, undefined, { ...context }).catch(() => {}),
}

describe.each(['job', 'step'])('a %s that returns after its timeout', (caller) => {
  async function countAttempts(use: Use): Promise<number> {
    const { hf } = await freshShop('sqlite')
    const options = { timeoutMs: 20, retry: retry(2) }
    let attempts = 0
    function work(context: Parameters<Use>[0]) {
      if (++attempts > 1) return undefined
      use(context)
      const late = deferred<void>()
      setTimeout(late.resolve, options.timeoutMs + 20)
      return late.promise
    }
    const definition =
      caller === 'job'
        ? hf.job('mail', (_, context) => work(context), options)
        : hf.saga('mail', (s) => s.step('mail', work, options))
    await definition.start(hf, undefined)
    await hf.worker([definition]).drain()
    return attempts
  }

  it.for(Object.entries(LOGS))('has succeeded if it only %s', async ([, use]) => {
    expect(await countAttempts(use)).toBe(1)
  })

  it.for(Object.entries(USES))('runs again if it %s', async ([, use]) => {
    expect(await countAttempts(use)).toBe(2)
  })
})
