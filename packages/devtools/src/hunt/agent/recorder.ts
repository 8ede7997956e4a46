/** Reports each request and operation, with its SQL statements, to the `holdfast` process. */
import { AsyncLocalStorage } from 'node:async_hooks'
import { isUtf8 } from 'node:buffer'
import { fileURLToPath } from 'node:url'
import { isUsersFile, PIPELINED_CONTROL } from 'holdfast/internal'
import { issuedBy } from '../credentials.ts'
import { type CallEnd, type CallStart, databaseName, type HttpRequest } from '../model.ts'
import { hooks, OPERATION } from '../operation.ts'
import type { CallUpdate } from '../record.ts'
import { type Agent, wrap } from './agent.ts'
import { Driver } from './driver.ts'
import { remoteDriverIn, watchNativeDrivers } from './other-drivers.ts'
import { watchOutside } from './outside-services.ts'
import { routeNameOf, watchExpress, watchFastify } from './routes.ts'
import { type Arrival, handleWith, operationKeys, servers, watchServers } from './servers.ts'

const BODY_BYTES_MAX = 1_000_000
/** Only this many characters of a response are scanned for credentials. */
const RESPONSE_MAX = 16_000
/** Limits the messages per recorded call, because a request may start a poller that sends SQL forever. */
const NOTES_MAX = 5_000
const FRAMES = 60
/** The maximum number of databases to read before each call. A test suite may create a database per test. */
const DATABASES_MAX = 3
const ASSET = /^[^?]*\.(m?js|css|map|png|jpe?g|gif|svg|ico|webp|woff2?)(\?|$)/
/** Transport headers, which are not recorded because they do not apply to a repeated request. */
const TRANSPORT = /^(:.*|connection|keep-alive|content-length|transfer-encoding|accept-encoding|expect)$/

export function startRecorder(agent: Agent): void {
  const { channel, settings } = agent
  const current = new AsyncLocalStorage<{ readonly id: number; notes: number }>()
  const note = (make: () => CallUpdate): void => {
    const call = current.getStore()
    if (call !== undefined && call.notes++ < NOTES_MAX) channel.notify('note', { id: call.id, ...make() })
  }
  const driver = new Driver(agent, {
    connecting(client) {
      const call = current.getStore()
      return call && channel.call('connects', { id: call.id, database: databaseName(client) })
    },
    checkout: () => note(() => ({ files: callingFiles() })),
    query(client, [config, values], send) {
      note(() => ({
        database: databaseName(client),
        files: callingFiles(),
        statement: {
          task: '',
          text: String(config?.text ?? config?.cursor?.text ?? config),
          values: Array.from(Array.isArray(values) ? values : (config?.values ?? []), keyValue),
          ...(config?.[PIPELINED_CONTROL] && { with: config[PIPELINED_CONTROL] }),
        },
      }))
      return send()
    },
  })
  const begin = (given: Pick<CallStart, 'operation' | 'server'>): Promise<number> => {
    const databases = [...driver.databases.keys()].slice(-DATABASES_MAX)
    return channel.call('begin', {
      ...given,
      script: agent.script(),
      isTest: agent.isTest(),
      databases,
    } satisfies CallStart)
  }
  const nativeDriver = watchNativeDrivers()
  const end = (id: number, ended: CallEnd): void => {
    const otherDriver = nativeDriver()
    if (otherDriver !== undefined) channel.notify('note', { id, otherDriver })
    channel.notify('end', { id, ended })
  }
  watchOutside(settings.allow, (target) => {
    note(() => ({
      obstacle: `calls ${target}, and calls to outside services are not repeated`,
      otherDriver: remoteDriverIn(stackFiles()),
    }))
    return false
  })
  watchFastify()
  watchServers(async (arrival) => {
    const { request, server, isInjected } = arrival
    if (isInjected && current.getStore() !== undefined) return arrival.handle()
    if (request.method === 'GET' && ASSET.test(request.url ?? '')) return arrival.handle()
    observeArrival(arrival, (ended, obstacle) => {
      if (obstacle !== undefined) channel.notify('note', { id, obstacle })
      end(id, ended)
    })
    const id = await begin({ server: isInjected ? undefined : servers.indexOf(server) })
    handleWith(current, { id, notes: 0 }, arrival)
  })
  const keyOf = operationKeys()
  hooks[OPERATION] = async (name, run) => {
    if (current.getStore() !== undefined) return run()
    const id = await begin({ operation: keyOf(agent.script(), name) })
    let status = 500
    try {
      const value = await current.run({ id, notes: 0 }, run)
      status = 200
      return value
    } finally {
      end(id, { name, status })
    }
  }
}

/** Copies the request without consuming it. Calls `report` before and after the response is sent. */
function observeArrival(
  { request, response }: Arrival,
  report: (ended: CallEnd, obstacle: string | undefined) => void,
): void {
  const { method = 'GET', url = '/' } = request
  const kept = Object.entries(request.headers).filter(([name]) => !TRANSPORT.test(name))
  const headers = Object.fromEntries(kept.map(([name, value]) => [name, String(value)]))
  const chunks: Buffer[] = []
  const written: Record<string, unknown> = {}
  let [bytes, answer] = [0, '']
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
    const body = Buffer.concat(chunks)
    const encoding = isUtf8(body) ? 'utf8' : 'base64'
    const sent: HttpRequest = { method, url, headers, body: body.toString(encoding), encoding }
    const issued = issuedBy({ ...written, ...response.getHeaders() }, answer)
    report(
      { name: routeNameOf(request, sent), request: sent, status: response.statusCode, issued },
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

/** Returns a parameter that may identify a row. Omitting the others can cause a needless search, but hides no race. */
function keyValue(value: unknown): string | undefined {
  return typeof value === 'object' || String(value).length > 200 ? undefined : String(value)
}

function callingFiles(): string[] {
  return stackFiles().filter((name) => name.startsWith('/') && isUsersFile(name))
}

function stackFiles(): string[] {
  const { stackTraceLimit, prepareStackTrace } = Error
  Error.stackTraceLimit = FRAMES
  Error.prepareStackTrace = (_, frames) => frames.map((frame) => frame.getFileName() ?? '')
  const names = new Error().stack as unknown as string[]
  Object.assign(Error, { stackTraceLimit, prepareStackTrace })
  return [...new Set(names)].map((name) => (name.startsWith('file:') ? fileURLToPath(name) : name))
}
