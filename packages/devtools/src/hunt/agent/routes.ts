/** Names a request by its route pattern. NestJS registers its routes with Express or Fastify. */
import { subscribe } from 'node:diagnostics_channel'
import type { HttpRequest } from '../model.ts'
import type { Any } from './agent.ts'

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

export function routeNameOf(incoming: object, { method, url, body }: HttpRequest): string {
  const pattern = patterns.get(incoming)
  const path = pattern === undefined || pattern.includes('*') ? url.replace(/\?.*/s, '') : pattern
  return [method, path, graphqlField(body) ?? []].flat().join(' ')
}

/** All GraphQL requests share one route, so the first field of the query distinguishes them. */
function graphqlField(body: string): string | undefined {
  try {
    return /(?:^\s*|\b(?:query|mutation)\b[^{]*)\{\s*(?:\w+\s*:\s*)?(\w+)/.exec(JSON.parse(body).query)?.[1]
  } catch {
    return undefined
  }
}
