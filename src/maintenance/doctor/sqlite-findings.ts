import { accessSync, constants, statfsSync, statSync } from 'node:fs'
import { dirname } from 'node:path'
import type { Store } from '../../store/store.ts'
import { type DoctorFinding, ok, problem, warning } from './finding.ts'

export interface SqliteFacts {
  readonly version: string
  readonly journalMode: string
  readonly fileWritable: boolean
  readonly folderWritable: boolean
  /** The magic number of the file system type, as returned by statfs(2). */
  readonly fileSystem: number
  readonly freeBytes: number
  readonly logBytes: number
  /** False if the check timed out while another process held the write lock. */
  readonly writeLock: boolean
}

export async function readSqliteFacts(store: Store, path: string): Promise<SqliteFacts> {
  const [version] = await store.query<{ v: string }>('select sqlite_version() as v')
  const [journal] = await store.query<{ journal_mode: string }>('pragma journal_mode')
  const fileSystem = statfsSync(path)
  return {
    version: version?.v ?? '0',
    journalMode: journal?.journal_mode ?? '',
    fileWritable: isWritable(path),
    folderWritable: isWritable(dirname(path)),
    fileSystem: fileSystem.type,
    freeBytes: fileSystem.bavail * fileSystem.bsize,
    logBytes: statSync(`${path}-wal`, { throwIfNoEntry: false })?.size ?? 0,
    writeLock: await canWrite(store),
  }
}

export function judgeSqlite(facts: SqliteFacts): DoctorFinding[] {
  return [
    version(facts),
    facts.fileWritable && facts.folderWritable
      ? ok('writable', 'the file and its folder are writable')
      : problem(
          'writable',
          `the ${facts.fileWritable ? 'folder' : 'file'} is not writable`,
          'SQLite also creates two files next to the database: give this user write permission for the file and its folder',
        ),
    facts.journalMode === 'wal'
      ? ok('journal', 'the journal mode is WAL')
      : problem(
          'journal',
          `the journal mode is ${facts.journalMode}`,
          'without WAL, readers and writers block each other: stop all processes, and move the database with any -journal file to a file system that supports WAL',
        ),
    fileSystem(facts),
    facts.freeBytes < 256 * 2 ** 20
      ? warning(
          'disk',
          `${mebibytes(facts.freeBytes)} are free`,
          'all writes fail when the disk is full: free some space',
        )
      : ok('disk', `${mebibytes(facts.freeBytes)} are free`),
    facts.logBytes > 128 * 2 ** 20
      ? warning(
          'log',
          `the write-ahead log has ${mebibytes(facts.logBytes)}`,
          'a long read transaction keeps SQLite from resetting the log: end that transaction',
        )
      : ok('log', `the write-ahead log has ${mebibytes(facts.logBytes)}`),
    facts.writeLock
      ? ok('write-lock', 'the write lock was free')
      : warning(
          'write-lock',
          'another process kept the write lock for more than 5 s',
          'all other writers are blocked: look for a long or abandoned transaction',
        ),
  ]
}

function version({ version }: SqliteFacts): DoctorFinding {
  const [major = 0, minor = 0] = version.split('.').map(Number)
  if (major > 3 || minor >= 43) return ok('version', `SQLite ${version}`)
  return problem(
    'version',
    `SQLite ${version}`,
    'Holdfast needs 3.43 or later (the function octet_length): update the driver',
  )
}

/** Network file systems by magic number (linux/magic.h). They lack the shared memory that WAL needs. */
const NETWORK: Readonly<Record<number, string>> = {
  26985: 'NFS',
  20859: 'SMB',
  4283649346: 'CIFS',
  4266872130: 'SMB2',
  16914839: '9P',
  1702057286: 'FUSE',
}

function fileSystem(facts: SqliteFacts): DoctorFinding {
  const name = NETWORK[facts.fileSystem]
  if (name === undefined) return ok('file-system', 'the file system appears to be local')
  return warning(
    'file-system',
    `the file is on ${name}`,
    'WAL needs shared memory, which does not work over a network: stop all processes, and move the file with any -wal file to a local disk',
  )
}

async function canWrite(store: Store): Promise<boolean> {
  try {
    await store.transaction((tx) => tx.query('select 1'), { retry: { maxAttempts: 1 } })
    return true
  } catch (error) {
    if ((error as { code?: string }).code === 'STORE_BUSY') return false
    throw error
  }
}

function isWritable(path: string): boolean {
  try {
    accessSync(path, constants.W_OK)
    return true
  } catch {
    return false
  }
}

function mebibytes(bytes: number): string {
  return `${Math.round(bytes / 2 ** 20)} MiB`
}
