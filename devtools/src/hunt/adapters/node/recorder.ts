/** Reports each request and operation to the `holdfast` process. */

import { AsyncLocalStorage } from 'node:async_hooks'
import { uptime } from 'node:process'
import { callStack, isTracing, traceCallStacks } from '../../../race/scheduler/call-stacks.ts'
import type { CallStart } from '../../model.ts'
import { hooks, OPERATION } from '../../operation.ts'
import { isAsset, requestOf } from '../../protocols/requests.ts'
import type { AdapterEnd } from '../../record/record.ts'
import { type Adapter, wrap } from './adapter.ts'
import { watchHono } from './hono.ts'
import { remoteDriverIn, watchNativeDrivers } from './other-drivers.ts'
import { watchOutside } from './outside-services.ts'
import { routeOf, watchExpress, watchFastify } from './routes.ts'
import { type Arrival, handleWith, operationKeys, servers, watchServers } from './servers.ts'

const BODY_BYTES_MAX = 1_000_000
/** Only this many characters of a response are scanned for credentials. */
const RESPONSE_MAX = 16_000
const FRAMES = 60
/** Collecting call stacks is slow. It stops once this process has spent this much time in calls that collect them. */
const TRACED_MS = 10_000

type Ended = Omit<AdapterEnd, 'id'>

export function startRecorder(adapter: Adapter): void {
  const { channel } = adapter
  const current = new AsyncLocalStorage<number>()
  adapter.note = () => {
    const call = current.getStore()
    const frames = callStack()?.()
    return call === undefined ? undefined : { call, ...(frames?.length && { frames }) }
  }
  const trace = tracer(() => current.getStore() !== undefined)
  const begin = (given: Pick<CallStart, 'operation' | 'server'>): Promise<number> =>
    channel.call('begin', {
      ...given,
      script: adapter.script(),
      isTest: adapter.isTest(),
    } satisfies CallStart)
  const noteDriver = (name: string | undefined): void => {
    if (name !== undefined) channel.notify('otherDriver', name)
  }
  const nativeDriver = watchNativeDrivers()
  const end = (id: number, ended: Ended): void => {
    noteDriver(nativeDriver())
    channel.notify('end', { id, ...ended })
  }
  const noteRemoteDriver = (): void => {
    if (current.getStore() !== undefined) noteDriver(remoteDriverIn(stackFiles()))
  }
  const noteOutside = (target: string): boolean => {
    if (current.getStore() !== undefined) channel.notify('outside', target)
    noteRemoteDriver()
    return false
  }
  watchOutside(adapter, noteOutside, noteRemoteDriver)
  watchFastify()
  const arrives = async (arrival: Arrival): Promise<void> => {
    const { request, server, isInjected } = arrival
    if (isInjected && current.getStore() !== undefined) return arrival.handle()
    if (isAsset(request)) return arrival.handle()
    observeArrival(arrival, (ended, obstacle) => {
      if (obstacle !== undefined) channel.notify('obstacle', obstacle)
      end(id, ended)
      untrace(ended.status)
    })
    const id = await begin({ server: isInjected ? undefined : servers.indexOf(server) })
    const untrace = trace(`${request.method} ${request.url?.replace(/\?.*|[^/]*\d[^/]*/g, '')}`)
    arrival.response.once('close', () => untrace(500))
    handleWith(current, id, arrival)
  }
  watchServers(arrives)
  watchHono(arrives, () => current.getStore() !== undefined)
  const keyOf = operationKeys()
  hooks[OPERATION] = async (name, run) => {
    if (current.getStore() !== undefined) return run()
    const id = await begin({ operation: keyOf(adapter.script(), name) })
    let status = 500
    const untrace = trace(name)
    try {
      const value = await current.run(id, run)
      status = 200
      return value
    } finally {
      end(id, { name, status })
      untrace(status)
    }
  }
}

/**
 * Collects call stacks, so that the report can show which line sent each statement. This is slow, so a route is only
 * traced until one of its calls succeeds.
 *
 * Use the returned function like this: `const stop = trace(route)` before a call, and `stop(status)` after it.
 */
function tracer(isInCall: () => boolean): (name: string) => (status: number) => void {
  const known = new Set<string>()
  let spentMs = 0
  return (name) => {
    if (known.has(name) || isTracing() || spentMs > TRACED_MS) return () => {}
    const beganMs = uptime() * 1_000
    let stop = (_: number): void => {}
    const stopped = new Promise<number>((resolve) => {
      stop = resolve
    })
    void traceCallStacks(() => stopped, isInCall).then((status) => {
      spentMs += uptime() * 1_000 - beganMs
      if (status < 400) known.add(name)
    })
    return stop
  }
}

/**
 * Records a request and its response, while leaving the body for the application to read. Calls `report` twice: before
 * and after the response is sent.
 */
function observeArrival(
  { request, response }: Arrival,
  report: (ended: Ended, obstacle: string | undefined) => void,
): void {
  // Copy these fields now, because frameworks change them while they route the request.
  const original = { method: request.method, url: request.url, headers: { ...request.headers } }
  const chunks: Buffer[] = []
  const written: Record<string, unknown> = {}
  let bytes = 0
  let answer = ''
  watchExpress(request)
  wrap(request, 'push', (push, _, args) => {
    bytes += args[0]?.length ?? 0
    if (args[0] && bytes <= BODY_BYTES_MAX) chunks.push(Buffer.from(args[0]))
    return push(...args)
  })
  const copy = (chunk: unknown): void => {
    if (answer.length < RESPONSE_MAX && (typeof chunk === 'string' || Buffer.isBuffer(chunk)))
      answer += chunk.slice(0, RESPONSE_MAX)
  }
  wrap(response, 'writeHead', (writeHead, _, args) => {
    for (const [name, value] of Object.entries(args.at(-1) ?? {})) written[name.toLowerCase()] = value
    return writeHead(...args)
  })
  wrap(response, 'write', (write, _, args) => {
    copy(args[0])
    return write(...args)
  })
  const finish = (): void => {
    const headers = { ...written, ...response.getHeaders() }
    const sent = requestOf(original, Buffer.concat(chunks))
    report(
      {
        route: routeOf(request),
        request: sent,
        status: response.statusCode,
        answer: { headers, body: answer },
      },
      bytes > BODY_BYTES_MAX ? `has a body of more than ${BODY_BYTES_MAX} bytes` : undefined,
    )
  }
  wrap(response, 'end', (end, _, args) => {
    copy(args[0])
    // Report before the response is sent, because the client may kill this process when it has the response.
    finish()
    return end(...args)
  })
  // Report again afterwards, because session libraries set their cookie while `end` writes the headers.
  response.once('finish', finish)
}

function stackFiles(): string[] {
  const { stackTraceLimit, prepareStackTrace } = Error
  Error.stackTraceLimit = FRAMES
  Error.prepareStackTrace = (_, frames) => frames.map((frame) => frame.getFileName() ?? '')
  const names = new Error().stack as unknown as string[]
  Object.assign(Error, { stackTraceLimit, prepareStackTrace })
  return names
}
