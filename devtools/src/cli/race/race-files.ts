import { existsSync, readdirSync, statSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { usageError } from 'holdfast/internal/cli'

const RACE_FILE = /\.races?\.[cm]?[jt]s$/
/** Folders that do not contain the user's source files. */
const SKIPPED = /^(node_modules|dist|build|coverage|\..*)$/

/**
 * Replaces each folder by the race files in it, sorted by name.
 * @throws CliError if a path does not exist or a folder has no race files
 */
export function raceFiles(paths: readonly string[]): string[] {
  const files = paths.flatMap((path) => {
    const full = resolve(path)
    if (!existsSync(full)) throw usageError(`${full} does not exist`)
    if (!statSync(full).isDirectory()) return [full]
    const found = filesIn(full)
    if (found.length === 0)
      throw usageError(`${full} has no file named *.race.ts, .js, .mts, .mjs, .cts or .cjs`)
    return found
  })
  return [...new Set(files)]
}

function filesIn(folder: string): string[] {
  const entries = readdirSync(folder, { withFileTypes: true }).sort((a, b) => (a.name < b.name ? -1 : 1))
  return entries.flatMap((entry) => {
    const path = join(folder, entry.name)
    if (entry.isDirectory()) return SKIPPED.test(entry.name) ? [] : filesIn(path)
    return RACE_FILE.test(entry.name) ? [path] : []
  })
}
