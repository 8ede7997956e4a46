/** Starts PostgreSQL with the settings of the tests, in the folder of the test run. */

import { existsSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { binariesPackage, type InstalledPostgres } from '../../packages/devtools/src/postgres/binaries.ts'
import { TemporaryPostgres } from '../../packages/devtools/src/postgres/temporary-postgres.ts'
import { WORKERS } from './each-file/workers.ts'
import { tempRoot } from './files.ts'
import { cachedPackage } from './packages/cached-package.ts'

export type PostgresServer = TemporaryPostgres & AsyncDisposable

const SETTINGS = {
  max_connections: String(100 * WORKERS),
  max_locks_per_transaction: '256',
  wal_level: 'logical',
  log_min_messages: 'panic',
  log_min_error_statement: 'panic',
}

/**
 * Starts a server with an empty data folder. The caller must stop it. To use another PostgreSQL installation,
 * pass the folder of its binaries as `bin`. `env` adds to the server's environment. The default `port` is a free one.
 */
export async function startPostgres(
  settings: Readonly<Record<string, string>> = {},
  bin?: string,
  env: Readonly<Record<string, string>> = {},
  port?: number,
): Promise<PostgresServer> {
  const server = await TemporaryPostgres.start({
    settings: { ...SETTINGS, ...settings },
    binaries: bin ?? chosenRelease(),
    parentFolder: tempRoot(),
    env: { ...process.env, ...env },
    ...(port !== undefined && { port }),
  })
  return Object.assign(server, { [Symbol.asyncDispose]: server.stop })
}

/** Returns the folder of the newest PostgreSQL from Debian. Unlike the one from npm, it has the client programs. */
export function debianPostgres(): string {
  const root = '/usr/lib/postgresql'
  const bin = (existsSync(root) ? readdirSync(root) : [])
    .sort((a, b) => Number(b) - Number(a))
    .map((version) => join(root, version, 'bin'))
    .find((folder) => existsSync(join(folder, 'initdb')))
  if (bin === undefined) throw new Error("this test needs Debian's package postgresql")
  return bin
}

function chosenRelease(): InstalledPostgres | undefined {
  const version = process.env.HOLDFAST_TEST_POSTGRES_VERSION
  return version ? { version, folder: cachedPackage(binariesPackage(), version) } : undefined
}
