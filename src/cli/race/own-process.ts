/** What a race file may do to the process of the command, and must not decide its exit code by. */
import { toInspectable } from '../../core/thrown.ts'
import { CliError } from '../cli-error.ts'
import { EXIT, type Given, hasFlag } from '../command.ts'
import { describeCommandError } from '../describe-error.ts'
import { framesOf } from '../frames.ts'
import { printCommandError } from '../print-error.ts'

type Exit = (code?: number | string | null) => never
let exit: Exit = process.exit

/** Ends the process as the command, not as the user's code. */
export function exitAsCommand(code: number): never {
  over = true
  return exit(code)
}

let over = true

/**
 * Runs `work`, during which the process is the command's: `process.exit` by the file or a task, an exception that nobody
 * handles, or an event loop that has nothing left to do end it with 2 and a sentence. 1 says that a race was found, and 0 that
 * none was.
 */
export async function inOwnProcess<T>(given: Given, work: () => Promise<T>): Promise<T> {
  const end = (error: unknown): never => exitAsCommand(tellEnd(error, given))
  const onExit = (): void => {
    if (over) return
    over = true
    const message =
      'the process would have ended before the search: the file awaits at its top level what nothing will give'
    process.exitCode = tellEnd(new CliError('RACE_ENDED', EXIT.unreachable, message), given)
  }
  exit = process.exit
  over = false
  process.exit = ((code: unknown) => {
    const frames = framesOf(new Error('process.exit'))
    const message = `process.exit(${code ?? ''}) was called before the search was over, by the file of the race or by a task`
    return end(new CliError('RACE_ENDED', EXIT.unreachable, message, { frames }))
  }) as Exit
  process.on('exit', onExit)
  process.on('uncaughtException', end)
  try {
    return await work()
  } catch (error) {
    throw asNotExplored(toInspectable(error))
  } finally {
    over = true
    process.exit = exit
    process.off('exit', onExit)
    process.off('uncaughtException', end)
  }
}

/** What the command writes for an error, for a thread that writes it when this one is stuck. */
export function textsOf(cause: unknown, given: Given): { error: string; output: string } {
  const texts = { error: '', output: '' }
  const io = {
    ...given.io,
    err: (text: string) => {
      texts.error += text
    },
    out: (text: string) => {
      texts.output += text
    },
  }
  tellEnd(cause, { ...given, io })
  return texts
}

function tellEnd(error: unknown, given: Given): number {
  return printCommandError(asNotExplored(toInspectable(error)), {
    io: given.io,
    json: hasFlag(given, 'json'),
    verbose: hasFlag(given, 'verbose'),
  })
}

/** Whatever ended the search: 1 would say that a race was found. */
export function asNotExplored(cause: unknown): unknown {
  const { exitCode, code, message } = describeCommandError(cause)
  if (exitCode !== EXIT.problem) return cause
  return new CliError(code, EXIT.unreachable, message, { cause, frames: framesOf(cause) })
}
