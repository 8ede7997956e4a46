import { once } from 'node:events'
import { createServer, type RequestListener } from 'node:http'
import type { AddressInfo } from 'node:net'
import { inspect } from 'node:util'
import { gzipSync } from 'node:zlib'
import { expect, it, onTestFinished } from 'vitest'
import { parseHttpAddress } from '../../../src/core/text/secrets.ts'
import { postJson } from '../../../src/primitives/http/post-json.ts'

const options = { body: '{}', timeoutMs: 60_000, maxAnswerBytes: 10_000 }

async function serving(listener: RequestListener) {
  const server = createServer(listener).listen(0, '127.0.0.1')
  await once(server, 'listening')
  onTestFinished(() => server.close().closeAllConnections())
  return parseHttpAddress(`http://ann:secret@127.0.0.1:${(server.address() as AddressInfo).port}/?k=secret`)
}

it.each([301, 302, 303, 307, 308])('does not follow the redirect %i', async (status) => {
  const internal = await serving((_, response) => response.end('reached'))
  const peer = await serving((_, response) => response.writeHead(status, { location: internal.url }).end())
  expect(await postJson(peer, options)).toMatchObject({ status, text: '' })
})

it('stops reading at the size limit, even if the response is compressed', async () => {
  const endless = await serving((_, response) => response.write(Buffer.alloc(10_001)))
  const compressed = await serving((_, response) =>
    response.writeHead(200, { 'content-encoding': 'gzip' }).end(gzipSync(Buffer.alloc(1_000_000))),
  )
  for (const peer of [endless, compressed])
    await expect(postJson(peer, options)).rejects.toThrow('more than 10000 bytes')
})

it('keeps the status of a large error page', async () => {
  const peer = await serving((_, response) => response.writeHead(503).end(Buffer.alloc(20_000)))
  expect(await postJson(peer, options)).toMatchObject({ status: 503, text: '' })
})

it('times out if the response body never ends', async () => {
  const peer = await serving((_, response) => response.write('{'))
  await expect(postJson(peer, { ...options, timeoutMs: 50 })).rejects.toMatchObject({ isUnsent: false })
})

const failed = (code: string, syscall?: string) => Object.assign(new Error(code), { code, syscall })

it.each([
  [new AggregateError([failed('ETIMEDOUT', 'connect'), failed('ENETUNREACH', 'connect')]), true],
  [failed('EADDRNOTAVAIL', 'connect'), true],
  [failed('CERT_HAS_EXPIRED'), true],
  [failed('ERR_SSL_TLSV1_ALERT_UNKNOWN_CA'), true],
  [failed('ERR_SSL_SSLV3_ALERT_BAD_RECORD_MAC'), false],
  [failed('ETIMEDOUT', 'read'), false],
  [failed('ECONNABORTED', 'write'), false],
])(
  'distinguishes a failure to connect from a broken connection with a custom fetch: %s',
  async (cause, isUnsent) => {
    const fetch = () => Promise.reject(new TypeError('fetch failed', { cause }))
    const posting = postJson(parseHttpAddress('http://payments'), { ...options, fetch })
    await expect(posting).rejects.toMatchObject({ isUnavailable: isUnsent, isUnsent })
  },
)

it('keeps a malformed token and the credentials out of its error', async () => {
  const peer = await serving((_, response) => response.end())
  const headers = { authorization: 'Bearer secret\nsecret' }
  const error = inspect(await postJson(peer, { ...options, headers }).catch((thrown) => thrown))
  expect(error).toContain('the header "authorization"')
  expect(error).not.toContain('secret')
})
