import { UsageError } from './arguments.ts'
import type { Io } from './main.ts'

/** An alternative scenario of the demo, selected with `--flow`. */
export interface Flow {
  /** Runs the flow and returns the exit code. `argv` does not contain `--flow NAME`. */
  main(argv: readonly string[], io: Io, signal: AbortSignal): Promise<number>
}

const FLOWS: Readonly<Record<string, () => Promise<Flow>>> = {
  replicas: () => import('./replicas/main.ts'),
  saga: () => import('./saga/main.ts'),
  'two-phase': () => import('./two-phase/main.ts'),
}

const FLOW_NAMES = Object.keys(FLOWS)

/**
 * Returns the flow that `--flow NAME` selects and the remaining arguments, or undefined without `--flow`.
 * @throws UsageError
 */
export async function readFlow(
  argv: readonly string[],
): Promise<{ readonly flow: Flow; readonly argv: readonly string[] } | undefined> {
  const at = argv.findIndex((argument) => argument === '--flow' || argument.startsWith('--flow='))
  if (at < 0) return undefined
  const [, given] = /^--flow=(.*)$/s.exec(argv[at] as string) ?? []
  const name = given ?? argv[at + 1]
  const load = FLOWS[name ?? '']
  if (load === undefined) {
    throw new UsageError(`--flow must be one of ${FLOW_NAMES.join(', ')}, got "${name ?? ''}"`)
  }
  return { flow: await load(), argv: argv.toSpliced(at, given === undefined ? 2 : 1) }
}
