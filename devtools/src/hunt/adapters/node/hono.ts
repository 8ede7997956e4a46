/** Treats a call of Hono's `app.request`, `app.fetch` or `testClient` as an HTTP request. */
import { createServer, IncomingMessage, type Server, ServerResponse } from 'node:http'
import { Socket } from 'node:net'
import { buffer } from 'node:stream/consumers'
import vm from 'node:vm'
import { withoutTransport } from '../../protocols/requests.ts'
import { type Any, wrap } from './adapter.ts'
import { noteHonoRoute } from './routes.ts'
import type { Arrival } from './servers.ts'

type Fetch = (request: Request) => Promise<Response>

/**
 * Calls `arrives` for each request that a test passes directly to a Hono application.
 * @param isInCall true if a request or an operation is already being handled
 */
export function watchHono(arrives: (arrival: Arrival) => void, isInCall: () => boolean): void {
  onEachApplication((app) =>
    wrap(app, 'fetch', (fetch, _, [request, env, ...rest]) => {
      const isServed = env?.incoming instanceof IncomingMessage
      if (isServed) noteHonoRoute(env.incoming, app, request, env)
      if (isServed || isInCall()) return fetch(request, env, ...rest)
      return inject(
        request,
        async (given) => fetch(given, env, ...rest),
        (arrival) => {
          noteHonoRoute(arrival.request, app, request, env)
          arrives(arrival)
        },
      )
    }),
  )
}

/**
 * Calls `found` for each new Hono application. Hono has no hook for that, and no prototype to patch, because `fetch` is
 * a field of each instance. But its constructor passes the instance to `Object.assign`, so that function is patched.
 * Unlike a hook in a module loader, this also works in a bundle and in the sandbox of a test runner.
 */
function onEachApplication(found: (app: object) => void): void {
  const seen = new WeakSet<object>()
  const watch = (objectClass: ObjectConstructor): void => {
    const original = objectClass.assign
    objectClass.assign = function assign(target: Any, ...sources: unknown[]) {
      const result = original(target, ...sources)
      if (Object.hasOwn(result, '_basePath') && result.routes && result.fetch && !seen.has(result)) {
        seen.add(result)
        found(result)
      }
      return result
    }
  }
  watch(Object)
  wrap(vm, 'createContext', (create, _, args) => {
    const context = create(...args)
    watch(vm.runInContext('({}).constructor', context))
    return context
  })
}

/**
 * Passes a Fetch API request to `arrives` as a request and a response of `node:http`, which the rest of the adapter
 * expects. The application and the test still get their original objects.
 */
async function inject(given: Request, fetch: Fetch, arrives: (arrival: Arrival) => void): Promise<Response> {
  const { host, pathname, search, protocol } = new URL(given.url)
  const body = Buffer.from(await given.clone().arrayBuffer())
  const request = Object.assign(new IncomingMessage(new Socket()), {
    method: given.method,
    url: pathname + search,
    headers: { host, ...Object.fromEntries(given.headers) },
  })
  const response = new ServerResponse(request)
  const respond = async (): Promise<Response> => {
    let text = ''
    request.push(body)
    response.statusCode = 500
    try {
      const answer = await fetch(given)
      // The response is scanned for credentials only if it is JSON, because another body may be an endless stream.
      if (answer.headers.get('content-type')?.startsWith('application/json'))
        text = await answer.clone().text()
      response.writeHead(answer.status, headersOf(answer))
      return answer
    } finally {
      response.end(text)
    }
  }
  return new Promise((resolve) =>
    arrives({
      server: serverOf(fetch, protocol),
      request,
      response,
      isInjected: true,
      body,
      handle: () => resolve(respond()),
    }),
  )
}

/** Wraps the application in an HTTP server that never listens. A search emits its requests directly on that server. */
function serverOf(fetch: Fetch, protocol: string): Server {
  return createServer(async (incoming, outgoing) => {
    try {
      const { method = 'GET', url, headers } = incoming
      const body = await buffer(incoming)
      const answer = await fetch(
        new Request(`${protocol}//${headers.host}${url}`, {
          method,
          headers: withoutTransport(headers as Record<string, string>),
          body: body.length > 0 ? new Uint8Array(body) : null,
        }),
      )
      const bytes = Buffer.from(await answer.arrayBuffer())
      outgoing.writeHead(answer.status, headersOf(answer)).end(bytes)
    } catch {
      outgoing.writeHead(500).end()
    }
  })
}

function headersOf({ headers }: Response): Record<string, string | string[]> {
  return { ...withoutTransport(Object.fromEntries(headers)), 'set-cookie': headers.getSetCookie() }
}
