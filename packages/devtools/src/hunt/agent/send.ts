import { once } from 'node:events'
import http from 'node:http'
import type { AddressInfo, Server } from 'node:net'
import type { HttpRequest } from '../model.ts'

interface HttpResponse {
  readonly status: number
  readonly headers: http.IncomingHttpHeaders
  readonly body: string
}

export type Send = (request: HttpRequest) => Promise<HttpResponse>

/**
 * Returns a function that sends requests to the handlers of `server`. It uses a separate port, because the
 * server may use TLS or a test may have closed it.
 */
export async function senderFor(server: Server): Promise<Send> {
  const front = http.createServer((request, response) => server.emit('request', request, response))
  await once(front.listen(0, '127.0.0.1'), 'listening')
  const { port } = front.address() as AddressInfo
  return ({ method, url: path, headers: recorded, body, encoding }) =>
    new Promise((resolve, reject) => {
      const bytes = Buffer.from(body, encoding)
      const headers = { ...recorded, ...(bytes.length > 0 && { 'content-length': bytes.length }) }
      const request = http.request(
        { host: '127.0.0.1', port, method, path, headers, agent: false },
        (response) => {
          const chunks: Buffer[] = []
          response.on('data', (chunk) => chunks.push(chunk)).on('error', reject)
          response.on('end', () =>
            resolve({
              status: response.statusCode ?? 0,
              headers: response.headers,
              body: Buffer.concat(chunks).toString(),
            }),
          )
        },
      )
      request.on('error', reject).end(bytes)
    })
}
