import { existsSync, readdirSync, statSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { usageError } from '../cli-error.ts'

/** The names of race files, by which a folder is searched for them. */
const RACE_FILE = /\.races?\.[cm]?[jt]s$/
/** Folders without sources of the user's. */
const SKIPPED = /^(node_modules|dist|build|coverage|\..*)$/

/** Replaces each folder by the race files in it, in the order of their names. @throws CliError */
export function raceFiles(given: readonly string[]): string[] {
  const files = given.flatMap((path) => {
    const full = resolve(path)
    if (!existsSync(full)) throw usageError(`there is no file ${full}`)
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
