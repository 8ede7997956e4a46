import { createServer } from 'node:http'
import { httpPeer } from 'holdfast/replica'
import { expect, it } from 'vitest'
import { listen } from '../../participant/listen.ts'

it.each(['destroy', 'resetAndDestroy'] as const)(
  'repeats a request once if the peer ends the connection with %s',
  async (end) => {
    let [requests, failuresLeft] = [0, 1]
    await using peer = await listen(
      createServer(({ socket }, response) => {
        requests++
        if (failuresLeft-- > 0) socket[end]()
        else response.end('{"atMs":1}')
      }),
    )
    const link = httpPeer({ url: peer.url })
    const ask = () => link.ask({ v: 1, set: 'default', from: 'a', ask: 'sums' }, new AbortController())
    expect(await ask()).toEqual({ atMs: 1 })
    failuresLeft = Infinity
    await expect(ask()).rejects.toThrow('no response')
    expect(requests).toBe(4)
  },
)

it('calls a headers function for each request, and keeps its values out of errors', async () => {
  const received: unknown[] = []
  await using peer = await listen(
    createServer(({ headers }, response) => {
      received.push(headers['x-api-key'])
      if (received.length === 1) response.end('{"atMs":1}')
      else response.writeHead(401).end(`${headers['x-api-key']} has expired`)
    }),
  )
  const keys = ['the-first-secret-key', 'the-second-secret-key']
  const link = httpPeer({
    url: peer.url,
    headers: async () => ({ 'x-api-key': keys[received.length] as string }),
  })
  const ask = () => link.ask({ v: 1, set: 'default', from: 'a', ask: 'sums' }, new AbortController())
  expect(await ask()).toEqual({ atMs: 1 })
  await expect(ask()).rejects.toThrow('HTTP 401: *** has expired')
  await expect(ask()).rejects.toThrow('the headers function failed')
  expect(received).toEqual(keys)
})
