/**
 * Runs a command of the user behind a PostgreSQL proxy. Loads an *adapter* into each of its Node, Python and Ruby
 * processes, which reports requests, redirects database connections, and blocks calls to other services.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { cpSync, existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { connect, createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { delimiter, join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { HoldfastError } from 'holdfast/internal'
import { type AdapterSettings, SETTINGS_VARIABLE, type ServerAddress } from '../model.ts'
import type { Clones } from '../proxy/clones.ts'
import { PgProxy, type ProxyHandler } from '../proxy/proxy.ts'
import { AdapterChannel, type Handlers } from './channel.ts'
import { LOCALHOST, NewLocalPorts } from './local-ports.ts'

type Environment = Readonly<Record<string, string | undefined>>

export interface Project {
  /** The command that runs the tests, or a client of the server. It may be empty if `serve` is set. */
  readonly command: readonly string[]
  /** The shell command that starts the server. */
  readonly serve?: string | undefined
  readonly root: string
  readonly env: Environment
  readonly allow: readonly string[]
  /** The local ports that were already listening when the hunt started. Undefined if they could not be listed. */
  readonly earlierPorts?: readonly number[] | undefined
  /** True if the database is on a temporary server. */
  readonly isTemporary?: boolean | undefined
  /**
   * With `serve`, the database clones on which the tests are recorded. Without it, the tests use their own databases.
   */
  readonly clones?: Clones | undefined
  progress(text: string): void
}

interface LaunchOptions {
  readonly role: AdapterSettings['role']
  readonly settings?: Pick<AdapterSettings, 'entry' | 'ports'>
  readonly env?: Environment
  readonly clones: Clones | undefined
  readonly handler: ProxyHandler
  handlersOf(channel: () => AdapterChannel): Handlers
}

export interface Launched {
  /**
   * Resolves with the exit code, or with null after a signal. Rejects if the command cannot start, or if an adapter
   * stops the hunt.
   */
  readonly ended: Promise<number | null>
  readonly proxy: PgProxy
  readonly channels: ReadonlySet<AdapterChannel>
  /** Returns the last part of the command's output. The output of tests is not captured while recording. */
  output(): string
  /** Ends all processes of the command. They get `graceMs` to react to SIGINT. */
  stop(graceMs?: number): Promise<void>
}

const OUTPUT_MAX = 1_500
const KILL_MS = 5_000
/**
 * A shell script that kills the command's process group ($1) and removes the temporary folder ($2) once the script's
 * input closes. That happens when the `holdfast` process ends, even if it is killed.
 */
const WATCHDOG = 'read _; kill -9 "-$1"; rm -rf "$2"'

export async function launch(project: Project, options: LaunchOptions): Promise<Launched> {
  const { root, allow, earlierPorts, serve = '' } = project
  const { role } = options
  const [program = '', ...args] = role === 'server' || role === 'copy' ? ['sh', '-c', serve] : project.command
  // Secrets pass through the socket, so it is in a folder that only this user can access.
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-hunt-'))
  const settings: AdapterSettings = {
    socket: join(folder, 'socket'),
    root,
    allow,
    earlierPorts,
    role,
    isServed: serve !== '',
    ...options.settings,
  }
  const proxy = new PgProxy(options.handler, options.clones, project.progress)
  const channels = new Set<AdapterChannel>()
  const pids = new Set<number>()
  const newPorts = new NewLocalPorts(earlierPorts)
  let fail = (_: Error): void => {}
  const server = createServer((socket) => {
    const handlers = options.handlersOf(() => channel)
    const channel: AdapterChannel = new AdapterChannel(socket, {
      ...handlers,
      hello({ pid, isNode }: { pid: number; isNode: boolean }) {
        channel.isNode = isNode
        pids.add(pid)
        socket.on('close', () => pids.delete(pid))
      },
      route: (address: ServerAddress) => proxy.route(address, channel),
      outside: (target: string) =>
        !proxy.hasPort(Number(target.replace(/.*:/, ''))) &&
        !(allow.includes(LOCALHOST) && newPorts.has(target)) &&
        handlers.outside?.(target as never),
      warn: (text: string) => warnOnce(project, text),
      stop: (reason: string) => fail(new HoldfastError('HUNT_FAILED', { reason })),
    })
    channels.add(channel)
    if (role === 'forked') socket.on('close', () => channels.delete(channel))
  })
  await once(server.listen(settings.socket), 'listening')
  const child = spawn(program, args, {
    cwd: root,
    detached: true,
    env: {
      ...project.env,
      ...(await proxiedEnvironment(project.env, proxy)),
      ...adapterEnvironment(project.env, folder),
      ...(serve === '' && railsEnvironment(project.env, folder)),
      ...options.env,
      [SETTINGS_VARIABLE]: JSON.stringify(settings),
    },
    stdio: role === 'tests' ? ['pipe', 2, 2] : 'pipe',
  })
  const group = child.pid === undefined ? [] : [-child.pid]
  const watchdog =
    child.pid && spawn('/bin/sh', ['-c', WATCHDOG, 'sh', String(child.pid), folder], { detached: true })
  let output = ''
  for (const stream of [child.stdout, child.stderr])
    stream?.on('data', (chunk) => {
      output = `${output}${chunk}`.slice(-OUTPUT_MAX)
    })
  const ended = new Promise<number | null>((resolve, reject) => {
    fail = reject
    child.on('exit', resolve)
    child.on('error', (cause) =>
      reject(
        new HoldfastError('HUNT_FAILED', { reason: `cannot start ${program}: ${cause.message}` }, { cause }),
      ),
    )
  })
  // Avoid an unhandled rejection, because the caller may await `ended` only later.
  ended.catch(() => {})
  const exited = once(child, 'exit').catch(() => {})
  const gone = () => Promise.all([exited, ...[...channels].map(({ closed }) => closed)])
  return {
    ended,
    proxy,
    channels,
    output: () => output.trim(),
    async stop(graceMs = 0) {
      if (graceMs > 0) {
        signalAll('SIGINT', group)
        await orUndefinedAfter(graceMs, gone())
      }
      signalAll('SIGKILL', [...group, ...pids])
      await orUndefinedAfter(KILL_MS, gone())
      if (watchdog) watchdog.kill('SIGKILL')
      server.close()
      proxy.close()
      rmSync(folder, { recursive: true, force: true })
    },
  }
}

const warnings = new WeakMap<Project, Set<string>>()

/** Shows a warning only once, although every process sends it again in each run of the command. */
function warnOnce(project: Project, text: string): void {
  const shown = warnings.get(project) ?? new Set<string>()
  if (!shown.has(text)) project.progress(text)
  warnings.set(project, shown.add(text))
}

/** Returns the variables that name a PostgreSQL server, changed to point to the proxy. Unset variables stay unset. */
async function proxiedEnvironment(env: Environment, proxy: PgProxy): Promise<Environment> {
  const { DATABASE_URL: given = '', PGHOST, PGPORT, PGSSLMODE } = env
  const route = async (host = '', port = '', sslmode = PGSSLMODE): Promise<string> =>
    String(await proxy.route({ host: host.replace(/^\[|]$/g, ''), port: Number(port || 5432), sslmode }))
  const proxied: Record<string, string> = {}
  if (PGHOST || PGPORT) Object.assign(proxied, { PGHOST: '127.0.0.1', PGPORT: await route(PGHOST, PGPORT) })
  if (given.startsWith('postgres') && URL.canParse(given)) {
    const url = new URL(given)
    const [host, sslmode] = ['host', 'sslmode'].map((name) => url.searchParams.get(name) ?? undefined)
    const port = await route(
      host ?? (decodeURIComponent(url.hostname) || PGHOST),
      url.port || PGPORT,
      sslmode,
    )
    url.host = `127.0.0.1:${port}`
    url.searchParams.delete('host')
    if (sslmode !== undefined) url.searchParams.set('sslmode', 'disable')
    proxied.DATABASE_URL = url.href
  }
  return { ...proxied, ...(PGSSLMODE && { PGSSLMODE: 'disable' }) }
}

/**
 * Returns the variables that load the Node and Python adapters. A script may overwrite NODE_OPTIONS, so a wrapper named
 * `node` is put first in PATH, and sets that variable again.
 */
function adapterEnvironment(
  { PATH = '', PYTHONPATH, NODE_OPTIONS = '' }: Environment,
  folder: string,
): Environment {
  const option = `--import=${new URL('../adapters/node/main.js', import.meta.url)}`
  const node = PATH.split(delimiter)
    .map((one) => join(one, 'node'))
    .find((one) => existsSync(one))
  const quoted = (text: string): string => `'${text.replaceAll("'", `'\\''`)}'`
  const script = `#!/bin/sh\nNODE_OPTIONS=${quoted(option)}" $NODE_OPTIONS" exec ${quoted(node ?? process.execPath)} "$@"\n`
  writeFileSync(join(folder, 'node'), script, { mode: 0o700 })
  for (const language of ['python', 'ruby'])
    cpSync(new URL(`../adapters/${language}`, import.meta.url), folder, { recursive: true })
  return {
    PATH: `${folder}${delimiter}${PATH}`,
    PYTHONPATH: PYTHONPATH ? `${folder}${delimiter}${PYTHONPATH}` : folder,
    NODE_OPTIONS: `${option} ${NODE_OPTIONS}`,
  }
}

/**
 * Returns the variables that load the Ruby adapter. Disables Rails's preloader Spring, which would run the tests in a
 * process without the adapter. Also disables parallel tests, because calls are recorded one at a time anyway.
 */
function railsEnvironment({ RUBYOPT = '' }: Environment, folder: string): Environment {
  return {
    RUBYOPT: `-r${join(folder, 'holdfast_hunt.rb')} ${RUBYOPT}`,
    DISABLE_SPRING: '1',
    PARALLEL_WORKERS: '1',
  }
}

export function consentError(): Error {
  return new HoldfastError('HUNT_FAILED', {
    reason:
      'the search sends each request hundreds of times, and can block calls to other services only in Node and Python. ' +
      'Point the server to stubs or disposable services, then pass --allow any',
  })
}

/** Resolves with true when the port accepts connections, or with false when the command has ended. */
export async function untilListening(port: number, { ended }: Launched): Promise<boolean> {
  for (;;) {
    const socket = connect(port, '127.0.0.1')
    if (await once(socket, 'connect').catch(() => false)) return Boolean(socket.destroy())
    if (await Promise.race([ended.then(() => true), delay(50)])) return false
  }
}

export function signalAll(signal: NodeJS.Signals, pids: readonly number[]): void {
  for (const pid of pids) {
    try {
      process.kill(pid, signal)
    } catch {} // The process has ended.
  }
}

/** Resolves with the result of `work`, or with undefined if `ms` passes or the signal aborts first. */
export async function orUndefinedAfter<T>(
  ms: number,
  work: Promise<T>,
  signal?: AbortSignal,
): Promise<T | undefined> {
  let end = (): void => {}
  const late = new Promise<undefined>((resolve) => {
    end = () => resolve(undefined)
  })
  const timer = setTimeout(end, signal?.aborted ? 0 : Math.min(ms, 2 ** 31 - 1))
  signal?.addEventListener('abort', end)
  try {
    return await Promise.race([work, late])
  } finally {
    clearTimeout(timer)
    signal?.removeEventListener('abort', end)
  }
}
