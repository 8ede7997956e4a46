/** Copies of the race's SQLite file, one for each worker. */

import { spawnSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { HoldfastError } from '../../core/errors.ts'
import type { SqliteDatabaseLike } from '../../store/sqlite/sqlite-client.ts'
import { loadedDrivers } from '../sqlite/detect-driver.ts'
import { fileOf, type SqliteHandle } from '../sqlite/handle.ts'
import type { Clones } from './pg-clones.ts'
import type { SqliteRedirect } from './redirect-sqlite.ts'

/** A script that copies the database file and its write-ahead log. It reads the paths from stdin as JSON. */
const COPY = `
  const { copyFileSync, existsSync, readFileSync } = require('node:fs')
  const { from, targets } = JSON.parse(readFileSync(0, 'utf8'))
  for (const to of targets) for (const end of ['', '-wal']) if (existsSync(from + end)) copyFileSync(from + end, to + end)`

/**
 * Makes `count` copies of the handle's database file while holding the write lock.
 *
 * @throws RACE_CLONE_FAILED if the database is not a file, or if another connection is writing to it
 */
export function cloneSqlite(
  { handle, close }: SqliteHandle,
  module: string,
  count: number,
): Clones<SqliteRedirect> {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-race-'))
  const drop = async (): Promise<void> => rmSync(folder, { recursive: true, force: true })
  try {
    const from = fileOf(handle)
    if (from === undefined) {
      throw new HoldfastError('RACE_CLONE_FAILED', {
        reason: 'cannot copy the database for a worker: it is in memory or on a server, and not in a file',
      })
    }
    const targets = Array.from({ length: count }, (_, at) => {
      mkdirSync(join(folder, String(at)))
      return join(folder, String(at), basename(from))
    })
    copy(handle, from, targets)
    const drivers = loadedDrivers(module)
    return { redirects: targets.map((to) => ({ from, to, drivers })), drop }
  } catch (error) {
    void drop()
    throw error
  } finally {
    close()
  }
}

/**
 * Copies the database file and its write-ahead log while holding the write lock. The lock prevents other
 * connections from appending to the log or restarting it. A concurrent checkpoint is harmless, because the
 * copied log also contains the pages that the checkpoint writes.
 *
 * A child process makes the copies, because closing the file here would release this process's locks on it.
 * @see https://www.sqlite.org/howtocorrupt.html, section 2.2
 */
function copy(handle: SqliteDatabaseLike, from: string, targets: readonly string[]): void {
  try {
    handle.exec('begin immediate')
  } catch (cause) {
    throw new HoldfastError(
      'RACE_CLONE_FAILED',
      {
        reason: `could not copy ${from} for a worker, because another connection is writing to it (${(cause as Error).message})`,
      },
      { cause },
    )
  }
  try {
    const { status, stderr } = spawnSync(process.execPath, ['-e', COPY], {
      encoding: 'utf8',
      input: JSON.stringify({ from, targets }),
    })
    if (status !== 0)
      throw new HoldfastError('RACE_CLONE_FAILED', {
        reason: `${from} cannot be copied for a worker: ${stderr.trim()}`,
      })
  } finally {
    handle.exec('rollback')
  }
}
