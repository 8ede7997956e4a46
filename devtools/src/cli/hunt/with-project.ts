import { constants } from 'node:os'
import { CliError, type Invocation, textValue, usageError } from 'holdfast/internal/cli'
import { Clones } from '../../hunt/proxy/clones.ts'
import type { Project } from '../../hunt/record/launch.ts'
import { LOCALHOST, listeningPorts } from '../../hunt/record/local-ports.ts'
import { HuntCache } from '../../hunt/search/cache.ts'
import { prepareHuntDatabase } from '../database/race-database.ts'
import { asSearchFailure } from '../exit-guard.ts'
import { EXIT_SIGNALS } from '../exit-signals.ts'

export interface HuntSession {
  readonly project: Project
  readonly cache: HuntCache
  /** Aborts when the process receives a signal to exit. */
  readonly signal: AbortSignal
  /** Runs `work` and lets the user abort it with Ctrl-C. The rest of the hunt still runs. */
  untilCtrlC<T>(work: (signal: AbortSignal) => Promise<T>): Promise<T>
}

/** npm forwards Ctrl-C to its child, so one key press may arrive twice within this time. */
const DUPLICATE_SIGINT_MS = 1_000

/**
 * Prepares the database for the user's command, calls `use`, and drops the cloned databases. SIGINT, SIGTERM and
 * SIGHUP end the process only after that cleanup.
 */
export async function withProject<T>(
  invocation: Invocation,
  base: Pick<Project, 'command' | 'serve' | 'root' | 'allow' | 'isTemporary'>,
  use: (session: HuntSession) => Promise<T>,
): Promise<T> {
  const store = textValue(invocation, 'store')
  if (store?.startsWith('sqlite:'))
    throw usageError('hunt needs PostgreSQL: pass --store postgres://… or omit --store')
  if (process.platform === 'win32') throw usageError('hunt needs process groups: on Windows, run it in WSL')
  const earlierPorts = listeningPorts()
  if (earlierPorts === undefined && base.allow.includes(LOCALHOST))
    throw usageError('--allow localhost needs /proc/net/tcp or netstat to list the ports: pass HOST:PORT')
  const session = new AbortController()
  let recording: AbortController | undefined
  let pressedMs = Number.NEGATIVE_INFINITY
  const onSignal = (name: (typeof EXIT_SIGNALS)[number]): void => {
    recording?.abort()
    if (name === 'SIGINT' && recording !== undefined) pressedMs = performance.now()
    if (name === 'SIGINT' && performance.now() - pressedMs < DUPLICATE_SIGINT_MS) return
    invocation.io.err('holdfast: stopping\n')
    session.abort(new CliError('INTERRUPTED', 128 + constants.signals[name], `ended by ${name}`))
  }
  const untilCtrlC: HuntSession['untilCtrlC'] = async (work) => {
    session.signal.throwIfAborted()
    recording = new AbortController()
    try {
      return await work(recording.signal)
    } finally {
      recording = undefined
    }
  }
  const { root } = base
  const server = await prepareHuntDatabase(invocation, base.isTemporary === true)
  for (const name of EXIT_SIGNALS) process.on(name, onSignal)
  const clones = base.serve === undefined ? undefined : new Clones()
  try {
    await server.start?.()
    const progress = (text: string): void => invocation.io.err(`holdfast: ${text}\n`)
    const isTemporary = server.temporaryUrl === undefined ? undefined : true
    const project = { ...base, env: process.env, clones, isTemporary, earlierPorts, progress }
    return await use({ project, cache: new HuntCache(root), signal: session.signal, untilCtrlC })
  } catch (error) {
    throw asSearchFailure(error)
  } finally {
    await clones?.drop()
    await server.stop()
    for (const name of EXIT_SIGNALS) process.off(name, onSignal)
  }
}
