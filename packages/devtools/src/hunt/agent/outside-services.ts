/** Intercepts calls to outside services: child processes, and sockets that do not belong to `pg`. */
import programs from 'node:child_process'
import http2 from 'node:http2'
import { syncBuiltinESMExports } from 'node:module'
import { Socket } from 'node:net'
import { basename } from 'node:path'
import { wrap } from './agent.ts'
import { servers } from './servers.ts'

const exempted = new WeakSet<object>()
const LOOPBACK = /^(localhost|127\.\d+\.\d+\.\d+|::1?|0\.0\.0\.0)$/
/** Calls to tsx and esbuild are never blocked, because a request may need them to import TypeScript. */
const LOADER = /[/\\]tsx-[^/]*[/\\]\d+\.pipe$|^the program esbuild$/

export function exempt(socket: object): void {
  exempted.add(socket)
}

/**
 * Calls `blocks` before the application opens a connection, writes to a socket or starts a process. If
 * `blocks` returns true, that operation fails.
 */
export function watchOutside(allow: readonly string[], blocks: (target: string) => boolean): void {
  const canonical = (target: string): string => target.replace(/^localhost:/, '127.0.0.1:')
  const allowed = new Set(allow.map(canonical))
  const targets = new WeakMap<object, string>()
  const refusal = (target: string | undefined): Error | undefined =>
    target !== undefined && !allowed.has(canonical(target)) && !LOADER.test(target) && blocks(target)
      ? new Error(`holdfast hunt does not repeat calls to ${target}`)
      : undefined
  const check = (target: string): void => {
    const error = refusal(target)
    if (error !== undefined) throw error
  }
  wrap(Socket.prototype, 'connect', (connect, socket, args) => {
    const target = exempted.has(socket) ? undefined : targetOf(args.flat())
    if (target !== undefined) targets.set(socket, target)
    const error = refusal(target)
    if (error === undefined) return connect(...args)
    socket.connecting = true
    process.nextTick(() => socket.destroy(error))
    return socket
  })
  wrap(Socket.prototype, '_writeGeneric', (write, socket, args) => {
    const error = refusal(targets.get(socket))
    return error === undefined ? write(...args) : args.at(-1)(error)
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
