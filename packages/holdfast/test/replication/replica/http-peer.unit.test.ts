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
