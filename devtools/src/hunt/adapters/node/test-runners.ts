/** What the adapter knows about Jest, Vitest and Mocha. */
import { readFileSync, realpathSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import vm from 'node:vm'
import { type Any, wrap } from './adapter.ts'

/**
 * The timeout for each test. A hunt slows tests down: a recorded request waits for the requests of other processes and
 * for a snapshot of the rows, and a search runs the tests twice at once. With the usual timeout, they could fail.
 */
const TIMEOUT_MS = 300_000
/** Jest keeps the state of `expect` under this key, in the sandbox of each test file. */
const JEST_STATE = Symbol.for('$$jest-matchers-object')

/** Returns a function that names the file which Vitest or Jest is running in this process. */
export function watchTestFile(isJest: () => boolean): () => string | undefined {
  let sandboxes: WeakRef<Any>[] = []
  wrap(vm, 'createContext', (create, _, args) => {
    const context = create(...args)
    if (isJest()) sandboxes = [...sandboxes.filter((one) => one.deref()), new WeakRef(context)]
    return context
  })
  const jestFile = () => sandboxes.map((one) => one.deref()?.[JEST_STATE]?.state?.testPath).findLast(Boolean)
  return () => (globalThis as Any).__vitest_worker__?.filepath ?? jestFile()
}

/**
 * Lengthens the default timeouts, if `argv` starts a test runner. Changes `argv` in place.
 * @param onlyFile makes Jest and Vitest run only this test file, so that the search need not wait for the earlier ones
 */
export function adjustRunner(argv: string[], onlyFile: string | undefined): void {
  const [, main = '', ...args] = argv
  if (!main.includes('node_modules')) return
  const runner = basename(main).replace(/\.[cm]?js$/, '')
  const plain = (text: string): string => text.toLowerCase().replaceAll('-', '')
  // Add an option only if it is missing, because Jest and Vitest reject a repeated one. Mocha takes the last value.
  const isMissing = (name: string): boolean => !args.some((arg) => plain(arg).startsWith(plain(name)))
  const timeouts = (...names: string[]): string[] => names.map((name) => `--${name}=${TIMEOUT_MS}`)
  const append = (...added: string[]) =>
    argv.splice(argv.includes('--') ? argv.indexOf('--') : argv.length, 0, ...added)
  // In a monorepo, the command may start the runner once per package. Only one package contains `onlyFile`, so the
  // other runs find no tests, and must not fail because of that.
  const passes = isMissing('passWithNoTests') ? ['--passWithNoTests=true'] : []
  if (runner === 'mocha' || runner === '_mocha') append(...timeouts('timeout'))
  if (runner === 'jest') {
    append(...timeouts(...['testTimeout'].filter(isMissing)))
    // Adding the file as a pattern would not exclude others, because Jest runs each file that matches any pattern. So
    // tell Jest to ignore all other files.
    if (onlyFile) append(...passes, `--testPathIgnorePatterns=^(?!${onlyFile.replace(/[^\w/-]/g, '\\$&')}$)`)
  }
  if (runner === 'vitest' && majorVersionOf(main) >= 2) {
    if (onlyFile) argv.splice(2, args.length, ...args.filter((_, at) => !isVitestFilter(args, at)))
    append(...timeouts(...['testTimeout', 'hookTimeout'].filter(isMissing)))
    if (onlyFile) append(...passes, onlyFile)
  }
}

/**
 * True if this argument of Vitest selects test files. Such filters must be removed to run only one file, because Vitest
 * runs each file that matches any of them. An argument that follows an option may be that option's value, so it counts
 * as a filter only if the option is known to take no value.
 */
function isVitestFilter(args: readonly string[], at: number): boolean {
  const [arg = '', before = ''] = [args[at], args[at - 1]]
  const isCommand = /^(?:run|watch|dev|related)$/.test(arg)
  const mayBeValue = /^-[^=]*$/.test(before) && !/^--(?:run$|coverage$|no-)/.test(before)
  return !arg.startsWith('-') && !isCommand && !mayBeValue
}

/**
 * Returns the major version of Vitest, or 0 if it is unknown. Versions before 2 reject the options of `adjustRunner`.
 */
function majorVersionOf(main: string): number {
  try {
    const { version } = JSON.parse(readFileSync(join(dirname(realpathSync(main)), 'package.json'), 'utf8'))
    return Number.parseInt(version, 10)
  } catch {
    return 0
  }
}
