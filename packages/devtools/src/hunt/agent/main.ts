/**
 * The entry point of the agent. `--import` loads it into every Node process of the user's command, so it
 * imports most modules only when they are needed.
 */
import { ChildProcess } from 'node:child_process'
import { connect } from 'node:net'
import { dirname, relative } from 'node:path'
import { isMainThread } from 'node:worker_threads'
import { AgentChannel } from '../channel.ts'
import { type AgentSettings, SETTINGS_VARIABLE } from '../model.ts'
import { type Agent, type Any, wrap } from './agent.ts'

const settingsJson = process.env[SETTINGS_VARIABLE]
if (settingsJson !== undefined && isMainThread) {
  const settings: AgentSettings = JSON.parse(settingsJson)
  const socket = connect(settings.socket)
  // Exit when the `holdfast` process exits, so that this process is not left running.
  socket.on('close', () => process.kill(process.pid, 'SIGKILL'))
  const handlers: Agent['handlers'] = {
    secrets: async () => (await import('../secrets.ts')).secretsIn(process.env),
  }
  const [, main = ''] = process.argv
  const testFile = (): string | undefined => (globalThis as Any).__vitest_worker__?.filepath
  const agent: Agent = {
    settings,
    handlers,
    channel: new AgentChannel(socket, handlers),
    folders: [process.cwd(), dirname(main)],
    // All Jest processes share one name, because Jest does not use worker processes in every run.
    script: () => (process.env.JEST_WORKER_ID ? 'jest' : relative(settings.root, testFile() ?? main)),
    isTest: () => (testFile() ?? process.env.NODE_TEST_CONTEXT ?? process.env.JEST_WORKER_ID) !== undefined,
  }
  agent.channel.notify('hello', process.pid)
  injectIntoChildren(settingsJson)
  if (settings.entry === undefined) (await import('./recorder.ts')).startRecorder(agent)
  else (await import('./second-run.ts')).awaitEntry(agent, settings.entry)
}

/** Adds the agent to each child process, because a test may start its server with a different environment. */
function injectIntoChildren(settings: string): void {
  const option = `--import=${import.meta.url}`
  wrap(ChildProcess.prototype, 'spawn', (spawn, _, [options]) => {
    const pairs: string[] = options.envPairs ?? []
    const given = pairs.find((pair) => pair.startsWith('NODE_OPTIONS=')) ?? 'NODE_OPTIONS='
    const rest = pairs.filter((pair) => pair !== given && !pair.startsWith(`${SETTINGS_VARIABLE}=`))
    options.envPairs = [
      ...rest,
      `${SETTINGS_VARIABLE}=${settings}`,
      given.includes(option) ? given : `${given} ${option}`,
    ]
    return spawn(options)
  })
}
