/**
 * Runs the user's command again until a process reaches the `StopCondition`. The searches then run inside
 * that process, which is called the host.
 */
import { messageOf } from 'holdfast/internal'
import type { AgentChannel } from './channel.ts'
import { launch, orUndefinedAfter, type Project } from './launch.ts'
import type { Observe } from './minimize.ts'
import type { PairVerdict, RemedySearch, Search, StopCondition } from './model.ts'
import { type Secrets, secretsIn, secretsInFiles } from './secrets.ts'

export interface Host {
  /** False once the process has ended or stopped replying. */
  readonly isAlive: boolean
  search(search: Search): Promise<PairVerdict>
  /** Tries remedies for a finding. Returns undefined if no trial produced a result. */
  remedy(search: RemedySearch): Promise<string | undefined>
  /** Repeats actions in the way that worked for the last search. */
  observe: Observe
  /** The secrets of the application's process, of this process, and of the project's `.env` files. */
  readonly secrets: Secrets
}

interface HostOptions {
  readonly entry: StopCondition
  readonly startMs: number
  readonly signal: AbortSignal
}

/** Extra time to wait for a reply. A search always finishes its serial runs, even past its time limit. */
const OVERTIME_MS = 60_000
const PAUSE_MS = 10_000

/** Starts a host and calls `use`. Then kills the application's processes and restores the saved rows. */
export async function withHost<T>(
  project: Project,
  { entry, startMs, signal }: HostOptions,
  use: (host: Host) => Promise<T>,
): Promise<T> {
  let arrive = (_: AgentChannel): void => {}
  const arrived = new Promise<AgentChannel>((resolve) => {
    arrive = resolve
  })
  const launched = await launch(project, entry, (channel) => ({
    // Never reply to `arrive`. The application's process stays alive while it waits for the reply.
    arrive: () => new Promise(() => arrive(channel())),
    state: (database: string) => project.databases.read(database),
  }))
  try {
    // This wait ignores `signal`, because killing the application during its migrations could lose tables.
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
    const secrets = (await call<Secrets>('secrets', undefined)) ?? []
    return await use({
      secrets: [...secrets, ...localSecrets(project)],
      observe: (scenario) => call('observe', scenario),
      get isAlive() {
        return problem === undefined
      },
      search: async (search) =>
        (await call<PairVerdict>('search', search, search.options.seconds)) ?? {
          kind: 'unknown',
          reason: problem ?? '',
        },
      remedy: (search) => call('remedy', search, search.seconds),
    })
  } finally {
    await launched.stop()
    await project.databases.restore()
  }
}

export function localSecrets({ env, root }: Pick<Project, 'env' | 'root'>): Secrets {
  return [...secretsIn(env), ...secretsInFiles(root)]
}
