import { constants } from 'node:os'
import { CliError } from '../cli-error.ts'

export const EXIT_SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const

/**
 * Runs `work`. With `handlesSignals`, a signal such as SIGINT aborts `work` and lets it clean up before the
 * process exits. If the same signal arrives again, the process exits immediately.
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
