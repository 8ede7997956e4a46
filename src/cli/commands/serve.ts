import { deferred } from '../../core/time/deferred.ts'
import type { Opened } from '../../serve/start-serving.ts'
import { type Command, EXIT, hasFlag } from '../command.ts'
import { loadEnvFile } from '../read-text.ts'
import { terminalText } from '../terminal-text.ts'

const SIGNALS = ['SIGINT', 'SIGTERM'] as const
const HEALTH_POLL_MS = 1_000

export const serveCommand: Command = {
  name: 'serve',
  summary: 'run background work for services written in other languages',
  description: [
    'Delivers events, runs the distributed transactions that clients submit, and provides locks and ids over Thrift.',
    'FILE is the configuration file; default: holdfast.json.',
    'Runs until SIGINT or SIGTERM, then finishes the work in flight. Waits while a database is unavailable.',
  ].join('\n'),
  positionals: ['FILE?'],
  options: {
    migrate: { type: 'boolean', summary: "first create or upgrade Holdfast's tables in all its databases" },
  },
  examples: [
    { line: 'holdfast serve', does: 'start with the configuration in holdfast.json' },
    { line: 'holdfast serve shop.json --migrate', does: 'create the tables first' },
  ],
  async run(invocation) {
    const { io, positionals } = invocation
    // Import these lazily, because other commands do not need the broker adapters.
    const { readServeConfig, serveHost, startServing, stopServing } = await import('../serve/index.ts')
    loadEnvFile()
    const config = readServeConfig(positionals[0] ?? 'holdfast.json', io.env)
    const opened: Opened = { closers: [], stores: [] }
    const ended = deferred<string | undefined>()
    const onSignal = (): void => ended.resolve(undefined)
    try {
      const { server, monitor, workers } = await startServing(
        config,
        { migrate: hasFlag(invocation, 'migrate'), host: serveHost },
        opened,
      )
      const { host, port } = server ?? {}
      for (const name of SIGNALS) process.on(name, onSignal)
      // Exit after an error that a retry cannot fix, so that the supervisor notices.
      const watch = setInterval(() => {
        const failed = [server, ...workers]
          .flatMap((part) => part?.health() ?? [])
          .find(({ state }) => state === 'failed')
        if (failed !== undefined) ended.resolve(`failed: ${failed.lastError}`)
      }, HEALTH_POLL_MS)
      opened.closers.push(() => clearInterval(watch))
      for (const worker of workers) worker.start().catch(ended.reject)
      if (monitor !== undefined)
        io.err(terminalText([`serving /health and /metrics on ${monitor.host}:${monitor.port}`], io))
      const ready = server ? `listening for Thrift on ${host}:${port}` : 'holdfast serve has started'
      io.err(terminalText([ready], io))
      const failure = await ended.promise
      const exitCode = failure === undefined ? EXIT.ok : EXIT.problem
      return { exitCode, text: [failure ?? 'stopped'], data: { host, port, failure } }
    } finally {
      // A second signal ends the process immediately.
      for (const name of SIGNALS) process.off(name, onSignal)
      await stopServing(opened)
    }
  },
}
