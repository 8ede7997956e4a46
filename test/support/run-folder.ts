import { spawn } from 'node:child_process'
import { appendFileSync, chmodSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { RUN_FOLDER, type TempFolder, tempFolder } from './files.ts'

/**
 * Creates the folder of a test run and starts guard.mjs. When the current process exits, the guard kills all
 * of its descendants and removes the folder.
 */
export function openRunFolder(): TempFolder {
  delete process.env[RUN_FOLDER] // a nested run needs its own folder
  const folder = tempFolder('run')
  chmodSync(folder.path, 0o755) // PostgreSQL may run as another user
  if (process.platform === 'linux') {
    const guard = spawn(
      process.execPath,
      [fileURLToPath(new URL('guard.mjs', import.meta.url)), folder.path],
      {
        cwd: '/',
        env: {},
        detached: true, // so that Ctrl-C does not kill the guard too
        stdio: ['pipe', 'ignore', 'ignore'],
      },
    )
    guard.unref()
    ;(guard.stdin as unknown as { unref(): void }).unref()
  }
  process.env[RUN_FOLDER] = folder.path
  return folder
}

/** Registers a cleanup command that guard.mjs runs if the test run is interrupted. */
export function undoIfInterrupted(...command: string[]): void {
  const folder = process.env[RUN_FOLDER]
  if (folder !== undefined) appendFileSync(join(folder, 'undo'), `${JSON.stringify(command)}\n`)
}
