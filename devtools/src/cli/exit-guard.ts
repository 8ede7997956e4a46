/** Keeps the user's test code from setting the exit code of `holdfast race`. */
import { toInspectable } from 'holdfast/internal'
import {
  CliError,
  describeCommandError,
  EXIT,
  framesOf,
  hasFlag,
  type Invocation,
  printCommandError,
} from 'holdfast/internal/cli'

type Exit = (code?: number | string | null) => never
let exit: Exit = process.exit

/** Calls the real `process.exit`, even while `withExitGuard` has replaced it. */
export function exitAsCommand(code: number): never {
  isFinished = true
  return exit(code)
}

let isFinished = true

/**
 * Runs `work`, and reports an early exit of the process as an error with exit code 2. Node's own codes would
 * mislead: 0 means "no race found" and 1 means "race found". An early exit can come from `process.exit` in
 * the user's code, an uncaught exception or an empty event loop.
 */
export async function withExitGuard<T>(invocation: Invocation, work: () => Promise<T>): Promise<T> {
  const end = (error: unknown): never => exitAsCommand(printFailure(error, invocation))
  const onExit = (): void => {
    if (isFinished) return
    isFinished = true
    const message = 'the search could not start: a top-level await in the race file never resolves'
    process.exitCode = printFailure(new CliError('RACE_ENDED', EXIT.unreachable, message), invocation)
  }
  exit = process.exit
  isFinished = false
  process.exit = ((code: unknown) => {
    const frames = framesOf(new Error('process.exit'))
    const message = `process.exit(${code ?? ''}) was called by the race file or a task before the search finished`
    return end(new CliError('RACE_ENDED', EXIT.unreachable, message, { frames }))
  }) as Exit
  process.on('exit', onExit)
  process.on('uncaughtException', end)
  try {
    return await work()
  } catch (error) {
    throw asSearchFailure(toInspectable(error))
  } finally {
    isFinished = true
    process.exit = exit
    process.off('exit', onExit)
    process.off('uncaughtException', end)
  }
}

/** Formats an error in advance, so that the watchdog thread can print it while the main thread is blocked. */
export function formatSearchFailure(
  cause: unknown,
  invocation: Invocation,
): { error: string; output: string } {
  const texts = { error: '', output: '' }
  const io = {
    ...invocation.io,
    err: (text: string) => {
      texts.error += text
    },
    out: (text: string) => {
      texts.output += text
    },
  }
  printFailure(cause, { ...invocation, io })
  return texts
}

function printFailure(error: unknown, invocation: Invocation): number {
  return printCommandError(asSearchFailure(toInspectable(error)), {
    io: invocation.io,
    json: hasFlag(invocation, 'json'),
    verbose: hasFlag(invocation, 'verbose'),
  })
}

/** Changes the exit code of an error from 1 to 2, because 1 means that a race was found. */
export function asSearchFailure(cause: unknown): unknown {
  const { exitCode, code, message } = describeCommandError(cause)
  if (exitCode !== EXIT.problem) return cause
  return new CliError(code, EXIT.unreachable, message, { cause, frames: framesOf(cause) })
}
