/** Intercepts what leaves the process: child processes, and sockets to the database and to other services. */
import programs from 'node:child_process'
import http2 from 'node:http2'
import { syncBuiltinESMExports } from 'node:module'
import { Server, Socket } from 'node:net'
import { basename } from 'node:path'
import { LOCALHOST, LOOPBACK, NewLocalPorts } from '../../record/local-ports.ts'
import { type Adapter, type Any, wrap } from './adapter.ts'
import { bytesOf, DatabaseSockets, isPostgresGreeting } from './database-sockets.ts'
import { servers } from './servers.ts'

/** Calls to tsx and esbuild are never blocked, because a request may need them to import TypeScript. */
const LOADER = /[/\\]tsx-[^/]*[/\\]\d+\.pipe$|^the program esbuild$/

/**
 * Calls `blocks` before the application writes to a socket or starts a process. If
 * `blocks` returns true, that operation fails. Connections to PostgreSQL go to the proxy instead.
 */
export function watchOutside(
  adapter: Adapter,
  blocks: (target: string) => boolean,
  connects?: () => void,
): void {
  const { allow, earlierPorts, ports = {} } = adapter.settings
  const databases = new DatabaseSockets(adapter)
  const written = new WeakSet<object>()
  const canonical = (target: string): string => target.replace(/^localhost:/, '127.0.0.1:')
  const allowed = new Set(allow.map(canonical))
  const newPorts = new NewLocalPorts(earlierPorts)
  const targets = new WeakMap<object, string>()
  const refusal = (target: string | undefined): Error | undefined =>
    target !== undefined &&
    !allowed.has('any') &&
    !allowed.has(canonical(target)) &&
    !(allowed.has(LOCALHOST) && newPorts.has(target)) &&
    !LOADER.test(target) &&
    blocks(target)
      ? new Error(`holdfast hunt does not repeat calls to ${target}`)
      : undefined
  const check = (target: string): void => {
    const error = refusal(target)
    if (error !== undefined) throw error
  }
  // A search starts the application twice, and both copies cannot listen on the same port. So each fixed port is
  // replaced by a free one, in `listen` and in local `connect` calls.
  const moved = ([first, ...rest]: Any[]): Any[] => {
    const port = ports[first?.port ?? first]
    if (port === undefined) return [first, ...rest]
    return [typeof first === 'object' ? { ...first, port } : port, ...rest]
  }
  wrap(Server.prototype, 'listen', (listen, _, args) => {
    const port = Number(args[0]?.port ?? args[0])
    if (port > 0) adapter.channel.notify('listens', port)
    return args.length === 0 ? listen() : listen(...moved(args))
  })
  wrap(Socket.prototype, 'connect', (connect, socket, args) => {
    if (databases.has(socket) && socket._handle === null && !socket.destroyed) return connect(...args)
    const [first, second] = args.flat()
    const host = first?.host ?? (typeof second === 'string' ? second : '')
    const given =
      ports[first?.port ?? first] && LOOPBACK.test(host || 'localhost') ? moved(args.flat()) : args
    const target = targetOf(given.flat())
    if (target !== undefined) targets.set(socket, target)
    connects?.()
    return connect(...given)
  })
  wrap(Socket.prototype, '_writeGeneric', (write, socket, args) => {
    const target = targets.get(socket)
    const done = args.at(-1)
    if (target === undefined || socket.connecting) return write(...args)
    if (databases.has(socket)) return write(false, databases.annotated(socket, bytesOf(args)), 'buffer', done)
    if (!written.has(socket) && isPostgresGreeting(bytesOf(args)))
      return void databases
        .redirect(socket, target)
        .then(() => write(...args))
        .catch(done)
    written.add(socket)
    const error = refusal(target)
    return error === undefined ? write(...args) : done(error)
  })
  // HTTP/2 needs its own patch, because it writes to its socket in native code.
  wrap(http2, 'connect', (connect, _, args) => {
    const session = connect(...args)
    wrap(session, 'request', (request, __, given) => {
      check(new URL(args[0]).host)
      return request(...given)
    })
    return session
  })
  const starts = [
    [programs.ChildProcess.prototype, 'spawn'],
    [programs, 'spawnSync'],
    [programs, 'execSync'],
    [programs, 'execFileSync'],
  ] as const
  for (const [holder, name] of starts)
    wrap(holder, name, (start, _, args) => {
      check(`the program ${basename(String(args[0]?.file ?? args[0]).replace(/ .*/s, ''))}`)
      return start(...args)
    })
  syncBuiltinESMExports()
}

/** Returns the target address of a `connect` call, or undefined for a server in this process. */
function targetOf([first, second]: unknown[]): string | undefined {
  if (typeof first === 'string' && Number.isNaN(Number(first))) return first
  const given =
    typeof first === 'object' ? first : { port: first, host: typeof second === 'string' ? second : '' }
  const { path, port, host } = given as { path?: string; port?: unknown; host?: string }
  if (path) return path
  const isHere =
    LOOPBACK.test(host || 'localhost') &&
    servers.some((server) => (server.address() as { port?: number } | null)?.port === Number(port))
  return isHere ? undefined : `${host || 'localhost'}:${port}`
}
