/**
 * Finds a request's route pattern in Express, Fastify and Hono. That covers NestJS, which uses one of the first two.
 */
import { subscribe } from 'node:diagnostics_channel'
import type { Any } from './adapter.ts'

const patterns = new WeakMap<object, string>()

export function watchFastify(): void {
  subscribe('fastify.initialization', ({ fastify }: Any) => {
    fastify.addHook('onRequest', (request: Any, _: unknown, done: () => void) => {
      patterns.set(request.raw, request.routeOptions?.url)
      done()
    })
  })
}

/** Captures the route pattern as soon as Express sets `request.route`, before it resets `baseUrl`. */
export function watchExpress(request: Any): void {
  let route: Any
  Object.defineProperty(request, 'route', {
    configurable: true,
    get: () => route,
    set(value) {
      route = value
      if (typeof value?.path === 'string')
        patterns.set(request, `${request.baseUrl ?? ''}${value.path}`.replace(/(.)\/$/, '$1'))
    },
  })
}

/** Finds the request's route pattern with Hono's router. Skips matches for the method ALL, which are middleware. */
export function noteHonoRoute(incoming: object, app: Any, request: Request, env: unknown): void {
  const [matches] = app.router.match(request.method, app.getPath(request, { env }))
  const routes = matches.map((match: Any) => match[0]?.[1])
  patterns.set(incoming, routes.find((route: Any) => route?.method !== 'ALL')?.path)
}

export function routeOf(incoming: object): string | undefined {
  return patterns.get(incoming)
}
