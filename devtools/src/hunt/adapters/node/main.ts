/**
 * The entry point of the *adapter*: the code that lets the hunt record and control a Node process of the application.
 * `--import` loads it into every Node process of the user's command, so it imports most modules only when needed.
 */
import { ChildProcess } from 'node:child_process'
import { connect } from 'node:net'
import { relative, resolve } from 'node:path'
import { isMainThread } from 'node:worker_threads'
import { type AdapterSettings, SETTINGS_VARIABLE, type StopCondition } from '../../model.ts'
import { AdapterChannel } from '../../record/channel.ts'
import { type Adapter, wrap } from './adapter.ts'
import { adjustRunner, watchTestFile } from './test-runners.ts'

const settingsJson = process.env[SETTINGS_VARIABLE]
/**
 * The adapter also runs in Vitest's threads, which may run test files. It must not pause other threads, such as module
 * loaders.
 */
const mayRunTests = isMainThread || /\/node_modules\/(tinypool|vitest)\//.test(process.argv[1] ?? '')
if (settingsJson !== undefined && mayRunTests) {
  const settings: AdapterSettings = JSON.parse(settingsJson)
  const socket = connect(settings.socket)
  // Exit when the `holdfast` process exits, so that this process is not left running.
  socket.on('close', () => process.kill(process.pid, 'SIGKILL'))
  const handlers: Adapter['handlers'] = {
    secrets: async () => (await import('../../record/secrets.ts')).secretsIn(process.env),
  }
  const [, main = ''] = process.argv
  const testFile = watchTestFile(() => process.env.JEST_WORKER_ID !== undefined)
  const adapter: Adapter = {
    settings,
    handlers,
    channel: new AdapterChannel(socket, handlers),
    note: () => undefined,
    script: () => relative(settings.root, testFile() ?? main),
    isTest: () => (testFile() ?? process.env.NODE_TEST_CONTEXT) !== undefined,
  }
  adapter.channel.notify('hello', { pid: process.pid, isNode: true })
  injectIntoChildren(settingsJson)
  const [onlyFile] = (settings.role === 'paused' && settings.entry?.tests) || []
  adjustRunner(process.argv, onlyFile && resolve(settings.root, onlyFile))
  if (settings.role === 'tests') (await import('./recorder.ts')).startRecorder(adapter)
  else if (settings.role !== 'paused') (await import('./served.ts')).watchServer(adapter)
  else (await import('./second-run.ts')).awaitEntry(adapter, settings.entry as StopCondition)
}

/** Adds the adapter to each child process, because a test may start its server with a different environment. */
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
