/**
 * Intercepts HTTP requests from a task to a server in this process. The handler runs in the context of the
 * calling task, so its statements become steps of that task. Requests to other servers are uncontrolled.
 */
import { AsyncLocalStorage } from 'node:async_hooks'
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import type { ClientRequest, IncomingMessage, ServerResponse } from 'node:http'
import { createRequire, syncBuiltinESMExports } from 'node:module'
import { Server as NetServer } from 'node:net'
import { captureCallSite } from '../scheduler/call-site.ts'
import { currentTask, type Task } from '../scheduler/task.ts'

// biome-ignore lint/suspicious/noExplicitAny: the patches wrap built-in functions with many overloads
type Any = any
const require = createRequire(import.meta.url)

/** The header that links a request to its task. It is removed before the handler runs. */
const TASK_HEADER = 'x-holdfast-race'
/** If a response has not ended after this many polls, we assume that the task will not read its body. */
const UNREAD_POLLS_MAX = 64

/** One HTTP request of a task, from its creation until the response has been read. */
class InterceptedExchange {
  readonly task: Task
  /** The call site, which is reported if the request never ends. */
  readonly began: Error
  #handled: { readonly request: IncomingMessage; readonly response: ServerResponse } | undefined
  #polls = 0
  answered = false

  constructor(task: Task, began: Error) {
    this.task = task
    this.began = began
    task.exchanges.add(this)
  }

  handledBy(request: IncomingMessage, response: ServerResponse): void {
    this.#handled = { request, response }
  }

  end(): void {
    this.task.exchanges.delete(this)
  }

  /** True while the request or response is being transferred. False while the handler is working on it. */
  isInTransit(): boolean {
    if (this.answered) {
      this.#polls += 1
      return this.#polls < UNREAD_POLLS_MAX
    }
    if (this.#handled === undefined) return true
    const { request, response } = this.#handled
    return response.writableEnded || (request.readableFlowing === true && !request.complete)
  }
}

/** Remembers where `fetch` was called. When the request is created, the caller has already left the stack. */
const fetchCall = new AsyncLocalStorage<Error>()

/** The `node:http` requests that go to a server in this process. */
const controlledRequests = new WeakSet<object>()

export function isControlledRequest(request: object): boolean {
  return controlledRequests.has(request)
}

/** True if a server in this process listens on the port. */
export function listensHere(port: number): boolean {
  const handles: unknown[] = (process as Any)._getActiveHandles?.() ?? []
  return handles.some(
    (handle) => handle instanceof NetServer && (handle.address() as { port?: number } | null)?.port === port,
  )
}

/** Patches HTTP clients and servers until the returned function is called. */
export function interceptHttp(): () => void {
  const http = require('node:http')
  const exchanges = new Map<string, InterceptedExchange>()
  const begin = (
    task: Task,
    url: { readonly hostname: string; readonly port: number },
  ): string | undefined => {
    const where = `${url.hostname}:${url.port}`
    const began = fetchCall.getStore() ?? captureCallSite(`a request started by task ${task.name}`)
    began.message = `a request to ${where} started by task ${task.name}`
    if (!isLoopback(url.hostname) || !listensHere(url.port)) {
      task.uncontrolled ??= began
      return undefined
    }
    const mark = `${task.index}.${exchanges.size}`
    exchanges.set(mark, new InterceptedExchange(task, began))
    return mark
  }
  const undo = [
    interceptFetch(begin, (mark) => exchanges.get(mark)),
    interceptRequests(http, begin, (mark) => exchanges.get(mark)),
    interceptServers(http, (mark) => exchanges.get(mark)),
  ]
  return () => {
    for (const step of undo) step()
  }
}

type Begin = (task: Task, url: { readonly hostname: string; readonly port: number }) => string | undefined
type Find = (mark: string) => InterceptedExchange | undefined

/** Tracks `fetch` and undici requests through undici's diagnostics channels. */
function interceptFetch(begin: Begin, find: Find): () => void {
  const marks = new WeakMap<object, string>()
  const exchangeOf = ({ request }: Any): InterceptedExchange | undefined => find(marks.get(request) ?? '')
  const subscriptions: Record<string, (message: Any) => void> = {
    'undici:request:create': ({ request }) => {
      const task = currentTask.getStore()
      if (task === undefined || request.origin === undefined) return
      const { hostname, port, protocol } = new URL(request.origin)
      const mark = begin(task, { hostname, port: Number(port) || (protocol === 'https:' ? 443 : 80) })
      if (mark === undefined) return
      marks.set(request, mark)
      request.addHeader(TASK_HEADER, mark)
    },
    'undici:request:headers': (message) => {
      const exchange = exchangeOf(message)
      if (exchange !== undefined) exchange.answered = true
    },
    'undici:request:trailers': (message) => exchangeOf(message)?.end(),
    'undici:request:error': (message) => exchangeOf(message)?.end(),
  }
  for (const [name, listener] of Object.entries(subscriptions)) subscribe(name, listener)
  const { fetch } = globalThis
  globalThis.fetch = (...args) =>
    currentTask.getStore() === undefined
      ? fetch(...args)
      : fetchCall.run(captureCallSite('fetch'), () => fetch(...args))
  return () => {
    globalThis.fetch = fetch
    for (const [name, listener] of Object.entries(subscriptions)) unsubscribe(name, listener)
  }
}

function interceptRequests(http: Any, begin: Begin, find: Find): () => void {
  const { request, get } = http
  const patched = function patchedRequest(...args: Any[]): ClientRequest {
    const task = currentTask.getStore()
    const mark = task === undefined ? undefined : begin(task, targetOf(args))
    const made = request.apply(http, args) as ClientRequest
    const exchange = mark === undefined ? undefined : find(mark)
    if (mark !== undefined && exchange !== undefined) {
      controlledRequests.add(made)
      made.setHeader(TASK_HEADER, mark)
      observeClientRequest(made, exchange)
    }
    return made
  }
  http.request = patched
  http.get = (...args: Any[]) => {
    const made = patched(...args)
    made.end()
    return made
  }
  syncBuiltinESMExports()
  return () => {
    http.request = request
    http.get = get
    syncBuiltinESMExports()
  }
}

/**
 * Tracks a request by wrapping `emit`. Adding a `response` listener would change behavior, because Node
 * discards a response only if there is no listener.
 */
function observeClientRequest(made: ClientRequest, exchange: InterceptedExchange): void {
  const { emit } = made
  made.emit = function observedEmit(this: ClientRequest, event: string | symbol, ...args: Any[]) {
    if (event === 'response') {
      exchange.answered = true
      args[0].once('end', () => exchange.end())
    }
    if (event === 'close' || event === 'error') exchange.end()
    return emit.call(this, event, ...args)
  }
}

/** Runs the handler, and the listeners on its request and response, in the context of the calling task. */
function interceptServers(http: Any, find: Find): () => void {
  const { prototype } = http.Server
  const { emit } = prototype
  prototype.emit = function patchedEmit(this: Any, event: string, ...args: Any[]) {
    const [request, response] = args
    const mark = event === 'request' ? request?.headers?.[TASK_HEADER] : undefined
    const exchange = mark === undefined ? undefined : find(mark)
    if (exchange === undefined) return emit.call(this, event, ...args)
    delete request.headers[TASK_HEADER]
    exchange.handledBy(request, response)
    for (const end of [request, response]) {
      const { emit: own } = end
      end.emit = (...given: Any[]) => currentTask.run(exchange.task, () => own.apply(end, given))
    }
    return currentTask.run(exchange.task, () => emit.call(this, event, ...args))
  }
  return () => {
    delete prototype.emit
  }
}

/** Returns the host and port from the arguments of any overload of `http.request`. */
function targetOf([first, second]: Any[]): { hostname: string; port: number } {
  const url = typeof first === 'string' ? new URL(first) : first instanceof URL ? first : undefined
  const options = url === undefined ? first : typeof second === 'object' ? second : undefined
  const hostname = options?.hostname ?? options?.host ?? url?.hostname ?? 'localhost'
  return { hostname, port: Number(options?.port ?? url?.port) || 80 }
}

function isLoopback(hostname: string): boolean {
  return /^(localhost|127\.\d+\.\d+\.\d+|\[?::1\]?)$/.test(hostname)
}
