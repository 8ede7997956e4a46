/** Translates between the studio and node:http, Express, Fastify, Hono and the Fetch API. */
import type { IncomingMessage, ServerResponse } from 'node:http'
import { HttpRefusal, type StudioReply } from './reply.ts'

const REQUEST_LIMIT_BYTES = 100_000

/** An HTTP request and its response, independent of the web framework. */
export interface Exchange {
  readonly method: string
  readonly query: URLSearchParams
  readonly host: string | undefined
  header(name: string): string | undefined
  json(): Promise<unknown>
  /** Returns the value that the framework expects from a handler. */
  send(reply: StudioReply): unknown
}

type NodeRequest = IncomingMessage & { readonly body?: unknown }
interface FastifyReply {
  code(status: number): FastifyReply
  headers(headers: StudioReply['headers']): FastifyReply
  send(body: StudioReply['body']): unknown
}

export function toExchange(request: unknown, response: unknown): Exchange {
  const web = (request as { req?: { raw?: Request } }).req?.raw ?? (request as Request)
  if (typeof web.headers.get === 'function')
    return fromFetch(web, (request as { req?: Pick<Request, 'text'> }).req ?? web)
  if (typeof (response as ServerResponse).writeHead === 'function') {
    return {
      ...fromNode(request as NodeRequest, (request as NodeRequest).body),
      send({ status, headers, body }) {
        const outgoing = response as ServerResponse
        outgoing.writeHead(status, headers)
        outgoing.end(body)
      },
    }
  }
  const fastify = request as { raw: IncomingMessage; body?: unknown }
  return {
    ...fromNode(fastify.raw, fastify.body),
    send: ({ status, headers, body }) => (response as FastifyReply).code(status).headers(headers).send(body),
  }
}

/** `cached` provides the request body if a Hono middleware has already consumed the stream. */
function fromFetch(request: Request, cached: Pick<Request, 'text'>): Exchange {
  const url = new URL(request.url)
  return {
    method: request.method,
    query: url.searchParams,
    host: request.headers.get('host') ?? url.host,
    header: (name) => request.headers.get(name) ?? undefined,
    json: async () => readJson(request.bodyUsed ? [await cached.text()] : (request.body ?? [])),
    send: ({ status, headers, body }) => new Response(body, { status, headers }),
  }
}

/** `parsed` provides the request body if the application's body parser has already consumed the stream. */
function fromNode(request: IncomingMessage, parsed: unknown): Omit<Exchange, 'send'> {
  const header = (name: string) => request.headers[name]?.toString()
  return {
    method: request.method ?? 'GET',
    query: new URLSearchParams(/\?.*/.exec(request.url ?? '')?.[0]),
    host: header('host') ?? header(':authority'),
    header,
    json() {
      // Keep the request open if its body is too large, so that the client still receives status 413.
      if (!request.readableEnded)
        return readJson(request.iterator({ destroyOnReturn: false })).finally(() => request.resume())
      const isRaw = typeof parsed === 'string' || parsed instanceof Uint8Array
      return readJson([isRaw ? parsed : stringify(parsed)])
    },
  }
}

function stringify(parsed: unknown): string {
  try {
    return JSON.stringify(parsed) ?? ''
  } catch {
    throw new HttpRefusal(400, 'the request is nested too deeply')
  }
}

type BodyChunk = string | Uint8Array

async function readJson(source: AsyncIterable<BodyChunk> | Iterable<BodyChunk>): Promise<unknown> {
  const chunks: Buffer[] = []
  let sizeBytes = 0
  try {
    for await (const chunk of source) {
      sizeBytes += Buffer.byteLength(chunk)
      if (sizeBytes > REQUEST_LIMIT_BYTES) break
      chunks.push(Buffer.from(chunk))
    }
  } catch {
    throw new HttpRefusal(400, 'the body of the request is incomplete')
  }
  if (sizeBytes > REQUEST_LIMIT_BYTES)
    throw new HttpRefusal(413, `the request has more than ${REQUEST_LIMIT_BYTES} bytes`)
  return parseRequestJson(Buffer.concat(chunks).toString())
}

export function parseRequestJson(text: string): unknown {
  try {
    return JSON.parse(text)
  } catch {
    throw new HttpRefusal(400, 'the request is not valid JSON')
  }
}
