import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { expect, it, onTestFinished } from 'vitest'
import { callStep } from '../../../src/participant/http/call-step.ts'
import { httpPeer } from '../../../src/replication/replica/http/http-peer.ts'

setFlagsFromString('--expose-gc')
const collectGarbage = runInNewContext('gc') as () => void
const { signal } = new AbortController()
const timeoutMs = 1_000

it.each([
  [
    'a request to a peer',
    (url: string) =>
      httpPeer({ url, timeoutMs })
        .ask({ v: 1, set: 's', from: 'a', ask: 'sums' }, { signal })
        .catch((error: Error) => Promise.reject(error.cause)),
  ],
  [
    'a call of a step',
    (url: string) =>
      callStep(url, { saga: 's', step: 'a', phase: 'do', epoch: 1n, input: 1, timeoutMs, signal }).catch(
        (error: Error) => Promise.reject(error.cause ?? error),
      ),
  ],
])('times out %s even after a garbage collection', async (_what, call) => {
  const server = createServer(() => collectGarbage()).listen(0, '127.0.0.1')
  onTestFinished(() => server.close().closeAllConnections())
  await once(server, 'listening')
  await expect(call(`http://127.0.0.1:${(server.address() as AddressInfo).port}`)).rejects.toMatchObject({
    name: 'TimeoutError',
  })
})
