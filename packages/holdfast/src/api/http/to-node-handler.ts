import type { IncomingMessage, ServerResponse } from 'node:http'
import { checkArguments, isFunction } from '../../core/validation/arguments.ts'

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
 * If a body parser has already run, the route receives the parsed body as JSON. If the route throws, the
 * returned promise rejects: Express 5, Fastify and NestJS then call their error handlers. With node:http or
 * Express 4, catch the error yourself.
 *
 * @throws CONFIG_INVALID if `route` is not a function, or a multipart parser has consumed the request
 * @example
 * ```ts
 * app.post('/orders', toNodeHandler(placeOrder))
 * ```
 */
export function toNodeHandler<Context = IncomingMessage>(
  route: (request: Request, context: Context) => Response | PromiseLike<Response>,
): (request: object, response: object) => Promise<void> {
  checkArguments('toNodeHandler', isFunction('the route', route))
  return async (given, outgoing) => {
    const incoming = (given as FrameworkRequest).raw ?? (given as IncomingMessage)
    const response = await route(toRequest(given as FrameworkRequest, incoming), given as Context)
    const body = Buffer.from(await response.arrayBuffer())
    if ('writeHead' in outgoing) sendToNode(outgoing as ServerResponse, response, body)
    else await sendToFastify(outgoing as FastifyReply, response, body)
  }
}

function toRequest({ body: parsed, originalUrl }: FrameworkRequest, incoming: IncomingMessage): Request {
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
  const body = incoming.readableEnded ? parsedBody(parsed, headers) : unreadBody(incoming)
  return new Request(url, { method, headers, body, duplex: 'half' })
}

/** Keeps the connection open if the route stops reading, so that the client still receives status 413. */
async function* unreadBody(incoming: IncomingMessage): AsyncGenerator<Uint8Array> {
  try {
    yield* incoming.iterator({ destroyOnReturn: false })
  } finally {
    incoming.resume()
  }
}

/** Encodes a body that a parser has consumed, and corrects the headers that describe it. */
function parsedBody(parsed: unknown, headers: Headers): string | Uint8Array | null {
  const type = headers.get('content-type') ?? ''
  checkArguments(
    'toNodeHandler',
    !type.startsWith('multipart/') || 'a parser has consumed the multipart body; remove it from this route',
    parsed !== undefined ||
      !(Number(headers.get('content-length')) > 0 || headers.has('transfer-encoding')) ||
      'middleware has read the body without setting request.body; mount this route before it',
  )
  headers.delete('content-length')
  headers.delete('content-encoding')
  if (parsed === undefined) return null
  if (parsed instanceof Uint8Array || (typeof parsed === 'string' && !/\bjson\b/.test(type))) return parsed
  headers.set('content-type', 'application/json')
  return JSON.stringify(parsed)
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
