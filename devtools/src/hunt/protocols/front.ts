/**
 * The port to which clients send their requests while `hunt --serve` records. It accepts both HTTP and Thrift, and
 * forwards each request to the application.
 */
import http from 'node:http'
import { connect, createServer, type Socket } from 'node:net'
import { buffer } from 'node:stream/consumers'
import { errorText } from 'holdfast/internal'
import { listenOnLoopback } from '../../ports.ts'
import { type HttpRequest, THRIFT } from '../model.ts'
import { isAsset, requestOf, withoutTransport } from './requests.ts'
import { type Response, send } from './send.ts'
import { isThrift, thriftMessages } from './thrift.ts'

interface FrontOptions {
  /** The port of the application. */
  readonly port: number
  /** Sends the request to the application, and records it. */
  record(request: HttpRequest): Promise<Response>
  warn(text: string): void
}

export async function openFront(options: FrontOptions): Promise<{ readonly port: number; close(): void }> {
  const { port, record, warn } = options
  const sockets = new Set<Socket>()
  const web = http.createServer(async (incoming, outgoing) => {
    try {
      if (incoming.headers.accept === 'text/event-stream') return tunnel(port, incoming)
      const request = requestOf(incoming, await buffer(incoming))
      const { status, headers, bytes } = await (isAsset(incoming) ? send(port, request) : record(request))
      outgoing.writeHead(status, withoutTransport(headers)).end(bytes)
    } catch (error) {
      outgoing.writeHead(502).end(`holdfast hunt: ${errorText(error)}`)
    }
  })
  web.on('upgrade', (incoming) => tunnel(port, incoming))
  web.on('clientError', (error: NodeJS.ErrnoException, socket) => {
    if (error.code?.startsWith('HPE_')) warn(`closed a connection that sent neither HTTP nor binary Thrift`)
    socket.destroy()
  })
  const serveThrift = async (socket: Socket): Promise<void> => {
    for await (const { name, bytes, isOneWay } of thriftMessages(socket)) {
      const body = bytes.toString('base64')
      const response = await record({ method: THRIFT, url: name, headers: {}, body, encoding: 'base64' })
      if (response.bytes.length === 0 && !isOneWay) return
      socket.write(response.bytes)
    }
  }
  const server = createServer({ noDelay: true }, (socket) => {
    sockets.add(socket.on('error', () => {}).on('close', () => sockets.delete(socket)))
    socket.once('data', (start: Buffer) => {
      socket.pause().unshift(start)
      if (isThrift(start))
        serveThrift(socket)
          .catch(
            (error) => socket.destroyed || warn(`closed a connection of the client: ${errorText(error)}`),
          )
          .finally(() => socket.end())
      else {
        web.emit('connection', socket)
        socket.resume()
      }
    })
  })
  return {
    port: await listenOnLoopback(server),
    close() {
      server.close()
      for (const socket of sockets) socket.destroy()
    },
  }
}

/** Passes on a WebSocket or an event stream, which is not recorded. */
function tunnel(port: number, { method, url, rawHeaders, socket }: http.IncomingMessage): void {
  const headers = rawHeaders.map((text, at) => (at % 2 === 0 ? `${text}: ` : `${text}\r\n`)).join('')
  const server = connect(port, '127.0.0.1').on('error', () => socket.destroy())
  server.write(`${method} ${url} HTTP/1.1\r\n${headers}\r\n`)
  socket
    .on('close', () => server.destroy())
    .pipe(server)
    .pipe(socket)
}
