/** Sends a recorded request to a copy of the application. */
import { once } from 'node:events'
import http from 'node:http'
import { connect } from 'node:net'
import { buffer } from 'node:stream/consumers'
import { type HttpRequest, THRIFT } from '../model.ts'
import { readThrift, thriftMessages } from './thrift.ts'

export interface Response {
  readonly status: number
  readonly headers: http.IncomingHttpHeaders
  readonly bytes: Buffer
  /** The text of the body. For Thrift, this is its result as JSON. */
  readonly body: string
}

/**
 * Sends the request to this local port.
 * @param agent reuses connections. By default, each request gets its own, because a server may close an idle one.
 */
export async function send(
  port: number,
  request: HttpRequest,
  agent: http.Agent | false = false,
): Promise<Response> {
  const { method, url: path, body, encoding } = request
  const sent = Buffer.from(body, encoding)
  if (method === THRIFT) return sendThrift(port, sent)
  // Send a fixed Host header. Node's default would contain the port, which differs between the application's copies.
  const headers = {
    host: 'localhost',
    ...request.headers,
    ...(sent.length > 0 && { 'content-length': sent.length }),
  }
  const outgoing = http.request({ host: '127.0.0.1', port, method, path, headers, agent })
  const [response] = (await once(outgoing.end(sent), 'response')) as [http.IncomingMessage]
  outgoing.on('error', () => {}) // The server may close the connection before it has read the whole body.
  const bytes = await buffer(response)
  return { status: response.statusCode ?? 0, headers: response.headers, bytes, body: bytes.toString() }
}

async function sendThrift(port: number, sent: Buffer): Promise<Response> {
  const socket = connect(port, '127.0.0.1')
  const empty = { headers: {}, bytes: Buffer.alloc(0), body: '' }
  await once(socket, 'connect')
  try {
    socket.on('error', () => {}).write(sent)
    if (readThrift(sent)?.isOneWay) return { ...empty, status: 200 }
    for await (const { status, bytes, body } of thriftMessages(socket))
      return { status, headers: {}, bytes, body: JSON.stringify(body) }
    return { ...empty, status: 500 } // Some servers close the connection after an undeclared exception.
  } finally {
    socket.end()
  }
}
