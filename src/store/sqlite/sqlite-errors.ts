import type { ConstraintKind } from '../../core/errors/error-table.ts'
import { HoldfastError, isHoldfastError } from '../../core/errors/errors.ts'
import { isError } from '../../core/errors/thrown.ts'
import { MOVED_MESSAGE } from '../sql/sealed.ts'
import { TABLE_PREFIX } from '../sql/table-prefix.ts'

/** better-sqlite3 sets `code`, libsql sets `code` and `rawCode`, and node:sqlite sets `errcode`. */
interface SqliteErrorLike extends Error {
  readonly code?: string
  readonly rawCode?: number
  readonly errcode?: number
}

type ErrorFactory = (error: SqliteErrorLike) => Error

const constraint =
  (kind: ConstraintKind): ErrorFactory =>
  (cause) =>
    new HoldfastError(
      'CONSTRAINT_VIOLATED',
      { kind, constraint: /constraint failed: (.+)$/.exec(cause.message)?.[1] },
      { cause },
    )

const busyError: ErrorFactory = (cause) =>
  new HoldfastError('STORE_BUSY', { heldBy: 'another process' }, { cause })

const unavailable =
  (what: string, failed?: 'file'): ErrorFactory =>
  (cause) =>
    new HoldfastError(
      'STORE_UNAVAILABLE',
      { reason: `SQLite ${what}`, ...(failed && { failed }) },
      { outcome: 'not-applied', cause },
    )

/**
 * Maps extended result codes to Holdfast errors. The primary code (the low byte) is the fallback.
 * @see https://www.sqlite.org/rescode.html
 */
const TABLE: Readonly<Record<number, ErrorFactory>> = {
  5: busyError, // SQLITE_BUSY
  6: busyError, // SQLITE_LOCKED
  517: (cause) => new HoldfastError('SERIALIZATION_FAILURE', undefined, { cause }), // SQLITE_BUSY_SNAPSHOT
  8: (cause) =>
    new HoldfastError(
      'STATEMENT_FAILED',
      { sqlState: 'SQLITE_READONLY', hint: 'the transaction or the file is read-only' },
      { cause },
    ),
  10: unavailable('reported an I/O error'),
  11: unavailable('reported that the file is corrupt'),
  13: unavailable('reported that the disk is full'),
  14: unavailable('could not open the file', 'file'),
  26: unavailable('reported that the file is not a database'),
  275: constraint('check'), // SQLITE_CONSTRAINT_CHECK
  787: constraint('foreign-key'), // SQLITE_CONSTRAINT_FOREIGNKEY
  1299: constraint('not-null'), // SQLITE_CONSTRAINT_NOTNULL
  1555: constraint('unique'), // SQLITE_CONSTRAINT_PRIMARYKEY
  2067: constraint('unique'), // SQLITE_CONSTRAINT_UNIQUE
  2579: constraint('unique'), // SQLITE_CONSTRAINT_ROWID
}

/** Returns the extended result code, or undefined if `error` did not come from SQLite. */
function resultCode(error: unknown): number | undefined {
  if (!isError(error)) return undefined
  const { rawCode, errcode, code, message } = error as SqliteErrorLike
  return rawCode ?? errcode ?? codeOfName(code ?? '') ?? codeOfOpening(message)
}

/** If libsql cannot open the file, the result code appears only in the message. */
function codeOfOpening(message: string): number | undefined {
  const code = /^ConnectionFailed\(.*: (\d+)"\)$/s.exec(message)?.[1]
  return code === undefined ? undefined : Number(code)
}

/**
 * Converts an error name of better-sqlite3 to a numeric result code. An unlisted name such as
 * SQLITE_IOERR_READ gets the code of its prefix, SQLITE_IOERR.
 */
function codeOfName(name: string): number | undefined {
  if (!name.startsWith('SQLITE_')) return undefined
  return CODE_NAMES[name] ?? CODE_NAMES[name.split('_', 2).join('_')] ?? 1
}

const CODE_NAMES: Readonly<Record<string, number>> = {
  SQLITE_ERROR: 1,
  SQLITE_BUSY: 5,
  SQLITE_BUSY_RECOVERY: 261,
  SQLITE_BUSY_SNAPSHOT: 517,
  SQLITE_LOCKED: 6,
  SQLITE_READONLY: 8,
  SQLITE_IOERR: 10,
  SQLITE_CORRUPT: 11,
  SQLITE_FULL: 13,
  SQLITE_CANTOPEN: 14,
  SQLITE_NOTADB: 26,
  SQLITE_CONSTRAINT_CHECK: 275,
  SQLITE_CONSTRAINT_FOREIGNKEY: 787,
  SQLITE_CONSTRAINT_NOTNULL: 1299,
  SQLITE_CONSTRAINT_PRIMARYKEY: 1555,
  SQLITE_CONSTRAINT_UNIQUE: 2067,
  SQLITE_CONSTRAINT_ROWID: 2579,
}

export function isBusy(error: unknown): boolean {
  const code = resultCode(error)
  return code !== undefined && (code & 0xff) === 5
}

/**
 * Matches the error messages that are safe to show, because they mention only tables, columns and functions,
 * and never a value. The message has to be matched because SQLite uses the same code for most errors.
 */
const NAMES_ONLY = new RegExp(
  [
    /^(?:no such \w+: [^"]+$|ambiguous column name|table \S+ has |\d+ values for|\w+ \S+ already exists)/,
    /^(?:duplicate column name|wrong number of arguments|datatype mismatch|incomplete input|near "[^\d']+": syntax error)/,
  ]
    .map(({ source }) => source)
    .join('|'),
)

export function translateSqliteError(error: unknown): unknown {
  if (isHoldfastError(error)) return error
  const code = resultCode(error)
  if (code === undefined) return error
  const cause = error as SqliteErrorLike
  const moved = cause.message.indexOf(MOVED_MESSAGE)
  if (moved >= 0)
    return new HoldfastError('STORE_UNAVAILABLE', { reason: cause.message.slice(moved) }, { cause })
  const missing = /no such table: (?:main\.)?(.+)$/.exec(cause.message)?.[1]
  if (missing?.startsWith(TABLE_PREFIX)) {
    return new HoldfastError(
      'SCHEMA_VERSION_MISMATCH',
      { table: missing.slice(TABLE_PREFIX.length), found: 0 },
      { cause },
    )
  }
  const make = TABLE[code] ?? TABLE[code & 0xff]
  return (
    make?.(cause) ??
    new HoldfastError(
      'STATEMENT_FAILED',
      {
        sqlState: cause.code ?? `SQLITE_${code}`,
        hint: NAMES_ONLY.test(cause.message) ? cause.message : undefined,
      },
      { cause },
    )
  )
}
