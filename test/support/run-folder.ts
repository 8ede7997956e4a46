import { spawn } from 'node:child_process'
import { appendFileSync, chmodSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { RUN_FOLDER, type TempFolder, tempFolder } from './files.ts'

/**
 * Creates the folder of a run. From now on, `guard.mjs` ends all processes that this one starts, directly or not, as soon as
 * this one has ended.
 */
export function openRunFolder(): TempFolder {
  delete process.env[RUN_FOLDER] // a run that a test starts has its own
  const folder = tempFolder('run')
  chmodSync(folder.path, 0o755) // PostgreSQL does not run as root
  if (process.platform === 'linux') {
    const guard = spawn(
      process.execPath,
      [fileURLToPath(new URL('guard.mjs', import.meta.url)), folder.path],
      {
        cwd: '/',
        env: {},
        detached: true, // Ctrl-C signals the process group of the terminal
        stdio: ['pipe', 'ignore', 'ignore'],
      },
    )
    guard.unref()
    ;(guard.stdin as unknown as { unref(): void }).unref()
  }
  process.env[RUN_FOLDER] = folder.path
  return folder
}

/** Names a command that removes something that would remain after an interrupted run. */
export function undoIfInterrupted(...command: string[]): void {
  const folder = process.env[RUN_FOLDER]
  if (folder !== undefined) appendFileSync(join(folder, 'undo'), `${JSON.stringify(command)}\n`)
}
