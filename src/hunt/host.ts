/** Runs the command again up to an entry. The process that reaches the entry hosts the searches. */
import { messageOf } from '../core/thrown.ts'
import type { Channel } from './channel.ts'
import { launch, orUndefinedAfter, type Project } from './launch.ts'
import type { PairVerdict, Search, StopCondition } from './model.ts'

export interface Host {
  /** False once the process has ended or stopped replying. */
  readonly isAlive: boolean
  search(search: Search): Promise<PairVerdict>
  /** Tries remedies for the race of this name. Returns undefined if no trial came to a result. */
  remedy(name: string, seconds: number): Promise<string | undefined>
}

export interface HostOptions {
  readonly entry: StopCondition
  readonly startMs: number
  readonly signal: AbortSignal
}

/** A search runs its serial orders even if its time has expired. */
const OVERTIME_MS = 60_000
const PAUSE_MS = 10_000

/** Afterwards the command's processes have ended, and the databases have their saved rows. */
export async function withHost<T>(
  project: Project,
  { entry, startMs, signal }: HostOptions,
  use: (host: Host) => Promise<T>,
): Promise<T> {
  let arrive = (_: Channel): void => {}
  const arrived = new Promise<Channel>((resolve) => {
    arrive = resolve
  })
  const launched = await launch(project, entry, (channel) => ({
    // The call is never answered, which keeps the process alive.
    arrive: () => new Promise(() => arrive(channel())),
    state: (database: string) => project.databases.read(database),
  }))
  try {
    // An abort waits for the entry too: a command that is killed during its migrations may leave tables missing.
    const channel = await orUndefinedAfter(
      startMs,
      Promise.race([arrived, launched.ended.then(() => undefined)]),
    )
    let problem =
      channel === undefined
        ? `the second run of the command did not reach ${entry.operations.at(-1) ?? entry.request ?? 'its server'} in ${entry.script}; its output ends with: ${launched.output()}`
        : undefined
    const others = [...launched.channels].filter((other) => other !== channel)
    await orUndefinedAfter(PAUSE_MS, Promise.allSettled(others.map((other) => other.call('pause'))))
    await project.databases.saveMigrated()
    await project.databases.guard()
    const call = async <R>(method: string, value: unknown, seconds = 60): Promise<R | undefined> => {
      if (channel === undefined || problem !== undefined) return undefined
      try {
        const reply = channel.call<R>(method, value).then((result) => ({ result }))
        const replied = await orUndefinedAfter(seconds * 1_000 + OVERTIME_MS, reply, signal)
        if (replied === undefined)
          problem = signal.aborted ? 'the search was interrupted' : 'the application stopped replying'
        return replied?.result
      } catch (error) {
        problem = messageOf(error)
        return undefined
      }
    }
    return await use({
      get isAlive() {
        return problem === undefined
      },
      search: async (search) =>
        (await call<PairVerdict>('search', search, search.options.seconds)) ?? {
          kind: 'unknown',
          reason: problem ?? '',
        },
      remedy: (name, seconds) => call('remedy', { name, seconds }, seconds),
    })
  } finally {
    await launched.stop()
    await project.databases.restore()
  }
}
