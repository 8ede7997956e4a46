import { deferred } from '../../core/time/deferred.ts'
import { parseAge } from '../age.ts'
import { usageError } from '../cli-error.ts'
import { type Command, EXIT, hasFlag, textValue } from '../command.ts'
import { CONFIG_OPTION, type Config, findConfig, withConfig } from '../config.ts'
import type { Io } from '../io.ts'
import { describeDatabase } from '../open-store.ts'
import { terminalText } from '../terminal-text.ts'

const SIGNALS = ['SIGINT', 'SIGTERM'] as const
const HEALTH_POLL_MS = 1_000

export const workerCommand: Command = {
  name: 'worker',
  summary: 'run the worker that holdfast.config.ts exports',
  description: [
    'Runs until SIGINT or SIGTERM, then finishes the work in flight. Waits while the database is unavailable.',
    'Exits with 1 if a component fails with an error that a retry cannot fix, or if --drain times out.',
  ].join('\n'),
  options: {
    config: CONFIG_OPTION,
    drain: { type: 'boolean', summary: 'run the work that is due, then exit' },
    timeout: { type: 'string', value: 'AGE', summary: 'the timeout for --drain; default 30s' },
  },
  examples: [
    { line: 'holdfast worker', does: 'run jobs, consumers and all other work' },
    { line: 'holdfast worker --drain --timeout 5m', does: 'run due work from a cron job' },
  ],
  async run(invocation) {
    const file = findConfig(invocation)
    const timeout = textValue(invocation, 'timeout')
    const isDrain = hasFlag(invocation, 'drain')
    if (timeout !== undefined && !isDrain) throw usageError('--timeout needs --drain')
    const timeoutMs = timeout === undefined ? undefined : parseAge('timeout', timeout)
    if (file === undefined)
      throw usageError('there is no holdfast.config.ts: create it with "export default hf.worker([…])"')
    return withConfig(file, async (config) => {
      const { worker } = config
      if (!isDrain) {
        const failure = await runUntilSignal(config, invocation.io)
        const exitCode = failure === undefined ? EXIT.ok : EXIT.problem
        return { exitCode, text: [failure ?? 'stopped'], data: { failure } }
      }
      const isDrained = await worker.drain({ timeoutMs })
      const label = await labelOf(config)
      return {
        exitCode: isDrained ? EXIT.ok : EXIT.problem,
        text: [`${label}: ${isDrained ? 'drained' : 'work is still due after the timeout'}`],
        data: { store: label, isDrained },
      }
    })
  },
}

/**
 * Runs the worker until the process gets a signal. If one of the worker's components fails, returns its
 * error, so that the process exits and its supervisor notices.
 */
async function runUntilSignal(config: Config, io: Io): Promise<string | undefined> {
  const { worker } = config
  const ended = deferred<string | undefined>()
  const onSignal = (): void => ended.resolve(undefined)
  for (const name of SIGNALS) process.on(name, onSignal)
  const watch = setInterval(() => {
    const { state, lastError } = worker.health()
    if (state === 'failed') ended.resolve(`failed: ${lastError}`)
  }, HEALTH_POLL_MS)
  const announce = async (): Promise<void> => {
    const { state, parts } = worker.health()
    if (state === 'stopped') return
    const label = await labelOf(config).catch(() => config.file)
    io.err(terminalText([`${label}: running ${Object.keys(parts).join(', ')}`], io))
  }
  worker.start().then(announce).catch(ended.reject)
  try {
    return await ended.promise
  } finally {
    // A second signal ends the process immediately.
    for (const name of SIGNALS) process.off(name, onSignal)
    clearInterval(watch)
  }
}

async function labelOf({ file, internals }: Config): Promise<string> {
  return internals ? (await describeDatabase({ file, store: internals.store })).label : file
}
