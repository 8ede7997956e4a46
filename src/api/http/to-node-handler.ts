import type { IncomingMessage, ServerResponse } from 'node:http'
import { consoleLog } from '../../core/diagnostics/log.ts'
import { checkArguments, isFunction } from '../../core/validation/arguments.ts'
import { sentEmpty, wasParsed } from '../../core/validation/read-body.ts'
import { isMalformedBody, problem, withWatchedParsers } from './client-errors.ts'

/** A request of node:http, Express or Fastify. Fastify keeps Node's request in `raw`. */
interface FrameworkRequest {
  readonly raw?: IncomingMessage
  /** Set if a body parser has consumed the stream. */
  readonly body?: unknown
  /** Express removes the path of the router from `url`. */
  readonly originalUrl?: string
}

interface FastifyReply {
  code(status: number): unknown
  header(name: string, value: string): unknown
  send(body: Buffer | undefined): unknown
}

/**
 * Adapts a route from `Request` to `Response`, such as `idempotent` or `sagaStep`, to node:http, Express,
 * Fastify or NestJS. The route's second argument is the framework's own request, with its user and
 * parameters.
 *
 * If a body parser has already run, the route receives the parsed body as JSON.
 *
 * No request can crash the process. A request that cannot be parsed gets status 400, even if the route lets
 * the error of `request.json()` escape. An aborted upload ends quietly. If the route throws any other error,
 * Express, Fastify and NestJS call their error handlers. On node:http, the client gets status 500, and the
 * error is printed.
 *
 * If you call the handler from your own function on Express 4, pass `next` on as the third argument.
 *
 * @throws CONFIG_INVALID if `route` is not a function
 * @example
 * ```ts
 * app.post('/orders', toNodeHandler(placeOrder))
 * ```
 */
export function toNodeHandler<Context = IncomingMessage>(
  route: (request: Request, context: Context) => Response | PromiseLike<Response>,
): (request: object, response: object, next?: (error: unknown) => void) => Promise<void> {
  checkArguments('toNodeHandler', isFunction('the route', route))

  async function respond(given: FrameworkRequest): Promise<Response> {
    const incoming = given.raw ?? (given as IncomingMessage)
    const upload = { isAborted: false }
    const request = requestOrRefusal(given, incoming, upload)
    if ('status' in request) return request
    try {
      return await route(withWatchedParsers(request), given as Context)
    } catch (error) {
      if (upload.isAborted || isMalformedBody(error))
        return problem(400, 'The body of the request cannot be parsed')
      throw error
    }
  }

  return async (given: FrameworkRequest, outgoing, next) => {
    try {
      await send(outgoing, await respond(given))
    } catch (error) {
      if (typeof next === 'function') return next(error)
      // Fastify awaits this promise. So does NestJS, which passes the request of Fastify or of Express.
      if (given.raw !== undefined || given.originalUrl !== undefined) throw error
      consoleLog.error('a route failed', { error })
      if ((outgoing as ServerResponse).headersSent) (outgoing as ServerResponse).destroy()
      else await send(outgoing, problem(500, 'The request failed'))
    }
  }
}

interface Upload {
  isAborted: boolean
}

/**
 * `Request` throws for the method TRACE, for a URL that is malformed or contains credentials, and for some bytes in
 * headers.
 */
function requestOrRefusal(
  given: FrameworkRequest,
  incoming: IncomingMessage,
  upload: Upload,
): Request | Response {
  try {
    return lostBody(given, incoming) ?? toRequest(given, incoming, upload)
  } catch {
    return problem(400, 'The request cannot be parsed')
  }
}

/**
 * Returns an error response if other code has consumed the body and it cannot be reconstructed. It does not
 * throw, because any client can cause this case through its choice of content type.
 */
function lostBody(
  { body }: FrameworkRequest,
  { method, headers, readableEnded }: IncomingMessage,
): Response | undefined {
  if (!readableEnded || method === 'GET' || method === 'HEAD') return undefined
  if (headers['content-type']?.startsWith('multipart/'))
    return problem(415, 'A parser has consumed the multipart body; remove it from this route')
  const hasBody = Number(headers['content-length']) > 0 || 'transfer-encoding' in headers
  if (hasBody && body === undefined)
    return problem(
      500,
      'Middleware has read the body without setting request.body; mount this route before it',
    )
  return undefined
}

function toRequest(
  { body: parsed, originalUrl }: FrameworkRequest,
  incoming: IncomingMessage,
  upload: Upload,
): Request {
  const { method = 'GET' } = incoming
  const headers = new Headers()
  for (const [name, value = []] of Object.entries(incoming.headers)) {
    if (!name.startsWith(':')) for (const one of [value].flat()) headers.append(name, one)
  }
  const origin = `http://${headers.get('host')}`
  const base = URL.canParse(origin) ? new URL(origin).origin : 'http://localhost'
  const path = originalUrl ?? incoming.url ?? '/'
  const url = path.startsWith('/') ? base + path : new URL(path, base)
  if (method === 'GET' || method === 'HEAD') return new Request(url, { method, headers })
  const body = incoming.readableEnded ? parsedBody(parsed, headers) : unreadBody(incoming, upload)
  const request = new Request(url, { method, headers, body, duplex: 'half' })
  if (wasEmpty(incoming)) sentEmpty.add(request)
  if (typeof body === 'string' && body !== parsed) wasParsed.add(request)
  return request
}

/** Checks Content-Length first, because a platform that passes a parsed body keeps that header but has no stream to read. */
function wasEmpty({ headers, readableEnded, readableDidRead }: IncomingMessage): boolean {
  if (headers['content-length'] !== undefined) return Number(headers['content-length']) === 0
  return 'transfer-encoding' in headers && readableEnded && readableDidRead === false
}

/** Keeps the connection open if the route stops reading, so that the client still receives status 413. */
async function* unreadBody(incoming: IncomingMessage, upload: Upload): AsyncGenerator<Uint8Array> {
  try {
    yield* incoming.iterator({ destroyOnReturn: false })
  } catch (error) {
    upload.isAborted = true
    throw error
  } finally {
    incoming.resume()
  }
}

/** Encodes a body that a parser has consumed, and corrects the headers that describe it. */
function parsedBody(parsed: unknown, headers: Headers): string | Uint8Array | null {
  const type = headers.get('content-type') ?? ''
  headers.delete('content-length')
  headers.delete('content-encoding')
  if (parsed === undefined) return null
  if (parsed instanceof Uint8Array || (typeof parsed === 'string' && !/\bjson\b/.test(type))) return parsed
  headers.set('content-type', 'application/json')
  return JSON.stringify(parsed)
}

async function send(outgoing: object, response: Response): Promise<void> {
  const body = Buffer.from(await response.arrayBuffer())
  if ('writeHead' in outgoing) sendToNode(outgoing as ServerResponse, response, body)
  else await sendToFastify(outgoing as FastifyReply, response, body)
}

function sendToNode(outgoing: ServerResponse, { status, headers }: Response, body: Buffer): void {
  for (const [name, value] of headers) {
    if (name === 'set-cookie') outgoing.appendHeader(name, value)
    else outgoing.setHeader(name, value)
  }
  outgoing.statusCode = status
  outgoing.end(body)
}

/** Fastify's reply is a thenable that resolves when the response has been sent. */
function sendToFastify(reply: FastifyReply, { status, headers }: Response, body: Buffer): unknown {
  reply.code(status)
  for (const [name, value] of headers) reply.header(name, value)
  return reply.send(body.length === 0 ? undefined : body)
}
