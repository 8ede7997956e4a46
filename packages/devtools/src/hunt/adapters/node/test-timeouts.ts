/**
 * Lengthens the default timeouts of a test runner. A recorded request waits for those of other processes, and for
 * a copy of the rows, and a search starts the tests twice at once. A suite that passes by itself could time out.
 */
import { readFileSync, realpathSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'

const TIMEOUT_MS = 300_000

/** Adds options to `argv` if it starts Jest, Vitest or Mocha. */
export function lengthenTestTimeouts(argv: string[]): void {
  const end = argv.includes('--') ? argv.indexOf('--') : argv.length
  argv.splice(end, 0, ...missingOptions(argv).map((name) => `--${name}=${TIMEOUT_MS}`))
}

function missingOptions([, main = '', ...args]: readonly string[]): string[] {
  const plain = (text: string): string => text.toLowerCase().replaceAll('-', '')
  // Jest and Vitest reject an option that is given twice. Mocha takes the last.
  const isMissing = (name: string): boolean => !args.some((arg) => plain(arg).startsWith(plain(name)))
  if (!main.includes('node_modules')) return []
  switch (basename(main).replace(/\.[cm]?js$/, '')) {
    case 'jest':
      return ['testTimeout'].filter(isMissing)
    case 'vitest':
      return majorVersionOf(main) >= 2 ? ['testTimeout', 'hookTimeout'].filter(isMissing) : []
    case 'mocha':
    case '_mocha':
      return ['timeout']
    default:
      return []
  }
}

/** Older versions of Vitest lack some options, and reject them. */
function majorVersionOf(main: string): number {
  try {
    const { version } = JSON.parse(readFileSync(join(dirname(realpathSync(main)), 'package.json'), 'utf8'))
    return Number.parseInt(version, 10)
  } catch {
    return 0
  }
}
