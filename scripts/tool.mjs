/** Runs programs for the other scripts, with the tools of node_modules first on the PATH. */
import { spawnSync } from 'node:child_process'
import { readdirSync } from 'node:fs'
import { delimiter, join } from 'node:path'
import { fileURLToPath } from 'node:url'

export const root = fileURLToPath(new URL('..', import.meta.url))

/** The folders of the two packages, in the order in which they are built. */
export const PACKAGES = ['.', 'devtools']
export const SOURCES = ['src', 'devtools/src']

/** Runs a command synchronously with inherited output, and returns its exit code. */
export function run(command, args, options = {}) {
  const PATH = [join(root, 'node_modules', '.bin'), process.env.PATH].join(delimiter)
  const { status, error } = spawnSync(command, args, {
    cwd: root,
    env: { ...process.env, PATH },
    shell: process.platform === 'win32' && command !== process.execPath,
    stdio: 'inherit',
    ...options,
  })
  if (error !== undefined) throw error
  return status ?? 1
}

/** Like `run`, but ends this process if the command fails. */
export function runOrExit(command, args, options) {
  const status = run(command, args, options)
  if (status !== 0) process.exit(status)
}

/**
 * Builds unless the build is current. Errors go to standard error, so that the caller's output stays clean.
 */
export function buildIfStale() {
  runOrExit(process.execPath, ['scripts/build.mjs', '--if-stale'], { stdio: ['ignore', 2, 2] })
}

/**
 * Lists the files under `folder` that end in one of `endings`. Paths start at the repository and use `/`. It throws
 * if there are none, because a check of no files would pass.
 */
export function filesUnder(folder, ...endings) {
  const files = fileEntriesIn(join(root, folder))
    .filter((entry) => endings.some((ending) => entry.name.endsWith(ending)))
    .map((entry) => join(entry.parentPath, entry.name).slice(root.length).replaceAll('\\', '/'))
    .sort()
  if (files.length === 0) throw new Error(`${folder} has no files that end in "${endings.join('" or "')}"`)
  return files
}

/** Node's own recursive walk follows links, and bench/node_modules links back to the root. */
function fileEntriesIn(folder) {
  return readdirSync(folder, { withFileTypes: true }).flatMap((entry) => {
    if (entry.isFile()) return entry
    return entry.isDirectory() && entry.name !== 'node_modules' ? fileEntriesIn(join(folder, entry.name)) : []
  })
}
