/**
 * Node's `fetch` gives up after 300 s without headers, or without a part of the body. Holdfast lifts both limits through
 * two private fields of undici, so these tests fail if a release of Node changes them. See short-fetch-limits.mjs.
 */
import { createServer, type ServerResponse } from 'node:http'
import { httpPeer } from 'holdfast/replica'
import * as v from 'valibot'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { openHoldfast } from '#support/database/open-holdfast'
import { freshHoldfast } from '#support/fresh-holdfast'
import { LONG_WAIT_MS } from '#support/time/limits'
import { serve } from '../../cli/serving.ts'
import { listen } from '../../participant/listen.ts'

const SHORT_LIMITS = new URL('short-fetch-limits.mjs', import.meta.url).href
await import(SHORT_LIMITS)

describe.each([
  ['headers', 'UND_ERR_HEADERS_TIMEOUT'],
  ['body', 'UND_ERR_BODY_TIMEOUT'],
])('while a response lacks its %s', (part, code) => {
  /** Responds only after two plain calls of `fetch`, which began later, have given up one after the other. */
  async function slowService(body: string) {
    const calls: unknown[][] = []
    const begin = (response: ServerResponse) => part === 'body' && response.write(' ')
    const silent = await listen(createServer((_, response) => begin(response)))
    const giveUp = () =>
      fetch(silent.url)
        .then((response) => response.text())
        .catch((error) => error.cause?.code)
    const service = await listen(
      createServer(async (_, response) => {
        begin(response)
        calls.push([await giveUp(), await giveUp()])
        response.end(body)
      }),
    )
    for (const one of [silent, service]) onTestFinished(async () => one[Symbol.asyncDispose]())
    return { url: service.url, calls }
  }

  it('a step keeps waiting', async () => {
    const { url, calls } = await slowService('{"result":"encoded"}')
    await using fresh = await freshHoldfast('sqlite')
    const options = {
      url,
      input: 'video-1',
      compensate: false,
      timeoutMs: LONG_WAIT_MS,
      retry: { maxAttempts: 1 },
    }
    const encode = fresh.hf.saga('encode', (s) => s.http('encode', options))
    await fresh.hf.worker([encode]).start()
    expect(await encode.run(undefined)).toBe('encoded')
    expect(calls).toEqual([[code, code]])
  })

  it('a replica keeps waiting for its peer', async () => {
    const { url, calls } = await slowService('"answered"')
    const peer = httpPeer({ url, timeoutMs: LONG_WAIT_MS })
    expect(await peer.ask({} as never, new AbortController())).toBe('answered')
    expect(calls).toEqual([[code, code]])
  })

  it('holdfast serve keeps waiting for the service of an event', async () => {
    const { url, calls } = await slowService('{"handled":true}')
    vi.stubEnv('NODE_OPTIONS', `--import ${SHORT_LIMITS}`)
    onTestFinished(() => void vi.unstubAllEnvs())
    const kitchen = { url, topics: ['orders'], timeoutMs: LONG_WAIT_MS, retry: { maxAttempts: 1 } }
    const served = await serve({ databases: ['sqlite:shop.db'], services: { kitchen } })
    const hf = openHoldfast(`sqlite:${served.folder.file('shop.db')}`)
    onTestFinished(() => hf.close())
    await hf.topic('orders', { events: { placed: v.number() }, key: String }).publish(hf, 'placed', 1)
    await expect.poll(() => calls).toEqual([[code, code]])
    await served.stop()
    expect(served.log()).not.toContain('Timeout')
  })
})
