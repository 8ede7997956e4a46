import { constants } from 'node:os'
import { CliError } from '../cli-error.ts'

export const EXIT_SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const

/**
 * Runs `work`. If `handlesSignals` is true, SIGINT, SIGTERM and SIGHUP abort `work` so that it can clean up.
 * The command then exits with the usual code for that signal. Repeating the signal ends the process
 * immediately.
 */
export async function untilSignal(
  handlesSignals: boolean,
  work: (options: { readonly signal?: AbortSignal }) => Promise<void>,
): Promise<void> {
  if (!handlesSignals) return work({})
  const controller = new AbortController()
  const listeners = EXIT_SIGNALS.map((name) => {
    const listener = (): void => {
      const exitCode = 128 + constants.signals[name]
      controller.abort(
        new CliError('INTERRUPTED', exitCode, `ended by ${name}; the database clones were dropped`),
      )
    }
    process.once(name, listener)
    return [name, listener] as const
  })
  try {
    await work({ signal: controller.signal })
  } finally {
    for (const [name, listener] of listeners) process.off(name, listener)
  }
}
