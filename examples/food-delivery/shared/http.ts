import { createServer, type IncomingMessage, type Server } from 'node:http'
import type { AddressInfo } from 'node:net'
import { toNodeHandler } from 'holdfast/http'

export interface Request {
  readonly headers: IncomingMessage['headers']
  /** The value of `:name` in a route such as `/menu/:name`. Empty if the route has no parameter. */
  readonly name: string
  readonly body: unknown
}

export interface Response {
  readonly status: number
  readonly body: unknown
}

/**
 * Maps routes such as `'PUT /menu/:name'` to functions. If a function throws, the response has status 503.
 */
export type Routes = Readonly<Record<string, (request: Request) => Promise<Response>>>

/** A route in the form of the Fetch API, such as the result of `sagaStep`. */
export type Handler = (request: globalThis.Request) => Promise<globalThis.Response>
export type Handlers = Readonly<Record<string, Handler>>

export interface ServeOptions {
  /** If this returns true, the server handles the request and then closes the socket without a response. */
  readonly losesAnswer: (request: Pick<Request, 'headers'>) => boolean
  /** Handlers take precedence over routes. */
  readonly handlers?: Handlers
}

/** Serves `routes` on a free port of 127.0.0.1. */
export async function serve(
  routes: Routes,
  { losesAnswer, handlers = {} }: ServeOptions,
): Promise<{ port: number; server: Server }> {
  const server = createServer(async (incoming, outgoing) => {
    const handler = handlers[`${incoming.method} ${incoming.url}`]
    if (handler !== undefined) {
      const isLost = losesAnswer(incoming)
      const respond: Handler = (request) => handler(request).finally(() => isLost && outgoing.destroy())
      await toNodeHandler(respond)(incoming, outgoing, () => outgoing.destroy())
      return
    }
    const [route, name] = match(incoming.method ?? '', incoming.url ?? '', routes)
    let response: Response
    const request: Request = { headers: incoming.headers, name, body: await readJson(incoming) }
    try {
      response = route === undefined ? { status: 404, body: {} } : await route(request)
    } catch (error) {
      response = { status: 503, body: { error: (error as Error).message } }
    }
    if (losesAnswer(request)) {
      outgoing.destroy()
      return
    }
    outgoing.writeHead(response.status, { 'content-type': 'application/json' })
    outgoing.end(JSON.stringify(response.body))
  })
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  return { port: (server.address() as AddressInfo).port, server }
}

function match(method: string, url: string, routes: Routes): [Routes[string] | undefined, string] {
  const exact = routes[`${method} ${url}`]
  if (exact !== undefined) return [exact, '']
  const slash = url.lastIndexOf('/')
  return [routes[`${method} ${url.slice(0, slash)}/:name`], decodeURIComponent(url.slice(slash + 1))]
}

async function readJson(incoming: IncomingMessage): Promise<unknown> {
  let text = ''
  for await (const chunk of incoming.setEncoding('utf8')) text += chunk
  return text === '' ? undefined : JSON.parse(text)
}
