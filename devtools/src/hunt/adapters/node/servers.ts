import type { AsyncLocalStorage } from 'node:async_hooks'
import { subscribe } from 'node:diagnostics_channel'
import type { IncomingMessage, ServerResponse } from 'node:http'
import { Server } from 'node:net'
import { type Any, wrap } from './adapter.ts'

/** The servers of this process, in the order in which they began to listen. */
export const servers: Server[] = []

export interface Arrival {
  readonly server: Server
  readonly request: IncomingMessage
  readonly response: ServerResponse
  /** True for Fastify's `inject` and Hono's `app.request`, which run in the context of their caller. */
  readonly isInjected?: boolean
  /** The request's body. Set if `request` does not stream the body until the application handles it. */
  readonly body?: Buffer
  /** Passes the request to the application. */
  handle(): void
}

/**
 * Intercepts incoming requests. Patching `net.Server` covers HTTPS too.
 */
export function watchServers(arrives: (arrival: Arrival) => void, listens?: () => void): void {
  const emitted = new WeakSet<object>()
  subscribe('fastify.initialization', ({ fastify }: Any) => {
    fastify.addHook('onRequest', ({ raw: request }: Any, { raw: response }: Any, handle: () => void) => {
      if (emitted.has(request)) handle()
      else arrives({ server: fastify.server, request, response, handle, isInjected: true })
    })
  })
  wrap(Server.prototype, 'emit', (emit, server, args) => {
    const [event, request, response] = args
    if (event === 'listening') listens?.()
    if (event !== 'request' || request?.headers === undefined) return emit(...args)
    emitted.add(request)
    arrives({ server, request, response, handle: () => emit(...args) })
    return true
  })
  wrap(Server.prototype, 'listen', (listen, server, args) => {
    if (!servers.includes(server)) servers.push(server)
    return listen(...args)
  })
}

/** Runs the request's handler with `value` in `storage`. Request and response listeners see it too. */
export function handleWith<T>(
  storage: AsyncLocalStorage<T>,
  value: T,
  { request, response, handle }: Pick<Arrival, 'request' | 'response' | 'handle'>,
): void {
  for (const stream of [request, response])
    wrap(stream, 'emit', (emit, _, args) => storage.run(value, emit, ...args))
  storage.run(value, handle)
}

/** Returns a function that numbers the calls of each operation: `settle#1`, `settle#2`. */
export function operationKeys(): (script: string, name: string) => string {
  const counts = new Map<string, number>()
  return (script, name) => {
    const count = (counts.get(`${script}\n${name}`) ?? 0) + 1
    counts.set(`${script}\n${name}`, count)
    return `${name}#${count}`
  }
}
