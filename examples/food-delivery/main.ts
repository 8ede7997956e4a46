/** `npm start`: runs the food-delivery system with injected faults, first without and then with Holdfast. */
import { pathToFileURL } from 'node:url'
import { UsageError } from './arguments.ts'
import { runDemo } from './demo.ts'
import { readFlow } from './flows.ts'
import { DEFAULT_FLOW } from './options.ts'
import { killAllProcesses } from './process/child.ts'

/** The output streams of the demo. */
export interface Io {
  out(text: string): void
  err(text: string): void
  readonly colour: boolean
}

const EXIT = { ok: 0, problem: 1, usage: 64, interrupted: 130 }

/** Runs the selected flow and returns the exit code. */
export async function main(argv: readonly string[], io: Io): Promise<number> {
  const verbose = argv.includes('--verbose')
  const interrupted = new AbortController()
  const onSignal = (): void => interrupted.abort(new Error('interrupted'))
  for (const signal of ['SIGINT', 'SIGTERM'] as const) process.on(signal, onSignal)
  try {
    const other = await readFlow(argv)
    if (other !== undefined) return await other.flow.main(other.argv, io, interrupted.signal)
    return await runDemo(DEFAULT_FLOW, argv, io, interrupted.signal)
  } catch (error) {
    killAllProcesses()
    if (interrupted.signal.aborted) return EXIT.interrupted
    const usage = error instanceof UsageError
    const message = toOneLine((error as Error).message) + remedy(error)
    io.err(`demo: ${verbose ? (error as Error).stack : message}\n`)
    if (argv.includes('--json')) {
      const code = usage ? 'USAGE' : 'DEMO_FAILED'
      io.out(`${JSON.stringify({ error: { code, outcome: 'not-applied', message }, ok: false })}\n`)
    }
    return usage ? EXIT.usage : EXIT.problem
  } finally {
    for (const signal of ['SIGINT', 'SIGTERM'] as const) process.off(signal, onSignal)
  }
}

/** Removes stack frames and line breaks. The error for a crashed child process contains its stderr output. */
function toOneLine(message: string): string {
  return message
    .replaceAll(/\n\s+at .*/g, '')
    .trim()
    .replaceAll(/\s*\n\s*/g, '; ')
}

/** Matches socket error codes and SQLSTATEs. */
const SERVER_ERROR_CODE =
  /^(?:ECONNREFUSED|ECONNRESET|EHOSTUNREACH|ENOTFOUND|EAI_AGAIN|ETIMEDOUT|\d[0-9A-Z]{4})$/

/** Returns a hint for database errors, because the driver's message does not mention `--store`. */
function remedy(error: unknown): string {
  const { code } = error as { code?: unknown }
  const isServerError = typeof code === 'string' && SERVER_ERROR_CODE.test(code)
  return isServerError ? ': check the connection string in --store, and that the server is running' : ''
}

/** The entry point of `npm start`. */
if (process.argv[1] !== undefined && import.meta.url === pathToFileURL(process.argv[1]).href) {
  for (const stream of [process.stdout, process.stderr]) {
    stream.on('error', (error: NodeJS.ErrnoException) => {
      if (error.code === 'EPIPE') process.exit(EXIT.ok) // as in `npm start | head`
      throw error
    })
  }
  const exitCode = await main(process.argv.slice(2), {
    out: (text) => void process.stdout.write(text),
    err: (text) => void process.stderr.write(text),
    colour: process.stdout.isTTY === true && !process.env.NO_COLOR,
  })
  // Flush the output and exit explicitly, because a failed run may have left connections open.
  for (const stream of [process.stdout, process.stderr]) {
    await new Promise<void>((resolve) => stream.write('', () => resolve()))
  }
  process.exit(exitCode)
}
