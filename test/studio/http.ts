import { once } from 'node:events'
import { createServer, type IncomingMessage, type RequestListener, request } from 'node:http'
import type { AddressInfo } from 'node:net'
import { buffer } from 'node:stream/consumers'

export async function listen(listener: RequestListener, port = 0) {
  const server = createServer(listener)
  await once(server.listen(port, '127.0.0.1'), 'listening')
  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    [Symbol.dispose]: () => server.close().closeAllConnections(),
  }
}

export type HeaderValues = Record<string, string | undefined>

/** Sends a GET, or a POST if there is a body. Unlike `fetch`, it can set or omit any header. */
export async function send(url: string, given: HeaderValues = {}, body?: unknown) {
  const usual = body === undefined ? {} : { origin: new URL(url).origin, 'content-type': 'application/json' }
  const headers = Object.fromEntries(
    Object.entries({ ...usual, ...given }).filter(([, value]) => value !== undefined),
  )
  const outgoing = request(url, { method: body === undefined ? 'GET' : 'POST', headers })
  const [response] = (await once(outgoing.end(JSON.stringify(body)), 'response')) as [IncomingMessage]
  const bytes = await buffer(response)
  return {
    status: response.statusCode,
    headers: response.headers,
    bytes,
    text: String(bytes),
    json: () => JSON.parse(String(bytes)),
  }
}

export function readUrl(url: string, read: string, input?: unknown): string {
  return `${url}?${new URLSearchParams({ read, ...(input !== undefined && { input: JSON.stringify(input) }) })}`
}

/** A reverse proxy that removes the path, and replaces the `Host` header. */
export function proxyTo(url: string): RequestListener {
  return (incoming, outgoing) => {
    const { host: _, ...headers } = incoming.headers
    const upstream = request(url + new URL(incoming.url ?? '', url).search, {
      method: incoming.method,
      headers,
    })
    upstream.on('response', (response) =>
      response.pipe(outgoing.writeHead(response.statusCode ?? 502, response.headers)),
    )
    incoming.pipe(upstream).on('error', () => outgoing.destroy())
  }
}
