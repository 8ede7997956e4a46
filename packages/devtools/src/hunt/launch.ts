/** Runs the user's command with the agent in each of its Node processes. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { HoldfastError } from 'holdfast/internal'
import { AgentChannel, type Handlers } from './channel.ts'
import type { Databases } from './databases.ts'
import {
  type AgentSettings,
  type DatabaseAddress,
  OWN_SESSION,
  SETTINGS_VARIABLE,
  type StopCondition,
} from './model.ts'

export interface Project {
  readonly command: readonly string[]
  readonly root: string
  readonly env: Readonly<Record<string, string | undefined>>
  readonly allow: readonly string[]
  readonly databases: Databases
}

interface Launched {
  /**
   * Resolves with the exit code, or with null after a signal. Rejects if the command cannot start or a
   * database is refused.
   */
  readonly ended: Promise<number | null>
  readonly channels: ReadonlySet<AgentChannel>
  /** Returns the last part of the command's output. The output is not captured while recording. */
  output(): string
  /** Ends all processes of the command. They get `graceMs` to react to SIGINT. */
  stop(graceMs?: number): Promise<void>
}

const OUTPUT_MAX = 1_500
const KILL_MS = 5_000

export async function launch(
  { command: [program = '', ...args], root, env, allow, databases }: Project,
  entry: StopCondition | undefined,
  handlersOf: (channel: () => AgentChannel) => Handlers,
): Promise<Launched> {
  // Passwords pass through the socket, so it is in a folder that only this user can access.
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-hunt-'))
  const settings: AgentSettings = { socket: join(folder, 'socket'), root, allow, entry }
  const channels = new Set<AgentChannel>()
  const pids = new Set<number>()
  const closed: Promise<unknown>[] = []
  let fail = (_: unknown): void => {}
  const server = createServer((socket) => {
    const channel: AgentChannel = new AgentChannel(socket, {
      ...handlersOf(() => channel),
      hello(pid: number) {
        pids.add(pid)
        socket.on('close', () => pids.delete(pid))
      },
      // If the database is refused, no reply is sent. The application then waits until it is stopped.
      admit: ({ address, folders }: { address: DatabaseAddress; folders: string[] }) =>
        new Promise((resolve) => databases.admit(address, folders).then(resolve, fail)),
    })
    channels.add(channel)
    closed.push(new Promise((resolve) => socket.on('close', resolve)))
  })
  await once(server.listen(settings.socket), 'listening')
  const agent = new URL('./agent/main.js', import.meta.url)
  const child = spawn(program, args, {
    cwd: root,
    detached: true,
    env: {
      ...env,
      [SETTINGS_VARIABLE]: JSON.stringify(settings),
      ...(entry !== undefined && { PGOPTIONS: `${env.PGOPTIONS ?? ''} ${OWN_SESSION}` }),
      NODE_OPTIONS: `--import=${agent} ${env.NODE_OPTIONS ?? ''}`,
    },
    stdio: entry === undefined ? ['pipe', 2, 2] : 'pipe',
  })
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
  const settled = ended.catch(() => {})
  const group = child.pid === undefined ? [] : [-child.pid]
  return {
    ended,
    channels,
    output: () => output.trim(),
    async stop(graceMs = 0) {
      if (graceMs > 0) {
        send('SIGINT', group)
        await orUndefinedAfter(graceMs, Promise.all([settled, ...closed]))
      }
      send('SIGKILL', [...group, ...pids])
      await orUndefinedAfter(KILL_MS, Promise.all([settled, ...closed]))
      server.close()
      rmSync(folder, { recursive: true, force: true })
    },
  }
}

function send(signal: NodeJS.Signals, pids: readonly number[]): void {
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
