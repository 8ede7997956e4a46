/** Starts PostgreSQL with the settings of the tests, in the folder of the test run. */

import {
  debianFolders,
  installedPostgres,
  type PostgresBinaries,
} from '../../devtools/src/postgres/binaries.ts'
import { TemporaryPostgres } from '../../devtools/src/postgres/temporary-postgres.ts'
import { WORKERS } from './each-file/workers.ts'
import { tempRoot } from './files.ts'
import { postgresRelease } from './packages/postgres-release.ts'

export type PostgresServer = TemporaryPostgres & AsyncDisposable

const SETTINGS = {
  max_connections: String(100 * WORKERS),
  max_locks_per_transaction: '256',
  wal_level: 'logical',
  log_min_messages: 'fatal',
  log_min_error_statement: 'panic',
}

/**
 * Starts a server with an empty data folder. The caller must stop it. To use another PostgreSQL installation,
 * pass it or the folder of its binaries as `bin`. `env` adds to the server's environment. The default `port` is a free one.
 */
export async function startPostgres(
  settings: Readonly<Record<string, string>> = {},
  bin?: string | PostgresBinaries,
  env: Readonly<Record<string, string>> = {},
  port?: number,
): Promise<PostgresServer> {
  const server = await TemporaryPostgres.start({
    settings: { ...SETTINGS, ...settings },
    binaries: typeof bin === 'string' ? serverIn(bin) : (bin ?? chosenRelease()),
    parentFolder: tempRoot(),
    env: { ...process.env, ...env },
    ...(port !== undefined && { port }),
  })
  return Object.assign(server, { [Symbol.asyncDispose]: server.stop })
}

/** Returns the folder of the newest PostgreSQL from Debian. Unlike the one from npm, it has the client programs. */
export function debianPostgres(): string {
  const [bin] = debianFolders()
  if (bin === undefined) throw new Error("this test needs Debian's package postgresql")
  return bin
}

function serverIn(bin: string): PostgresBinaries {
  const binaries = installedPostgres(bin)
  if (binaries === undefined) throw new Error(`${bin} has no supported PostgreSQL that can run here`)
  return binaries
}

function chosenRelease(): PostgresBinaries | undefined {
  const major = process.env.HOLDFAST_TEST_POSTGRES_VERSION
  return major ? postgresRelease(major) : undefined
}
