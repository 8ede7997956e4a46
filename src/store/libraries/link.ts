import { HoldfastError } from '../../core/errors.ts'
import type { DialectName } from '../dialect.ts'
import type { CommitGate } from './gate.ts'
import type { Foreign } from './watch.ts'

export interface DriverStatement {
  readonly name?: string
  readonly text: string
  readonly values: readonly unknown[]
}

export interface DriverResult {
  readonly rows: unknown[]
  readonly rowCount: number | null
}

/** Sends statements in a library's open transaction. */
export interface LibraryLink {
  readonly library: string
  readonly gate: CommitGate
  /** The connection of the driver, if the library exposes it. */
  readonly client?: Foreign
  /** While the gate's state is unknown, the server must confirm that a transaction is open. */
  readonly isUncertain?: boolean
  send(statement: DriverStatement): Promise<DriverResult>
}

/**
 * A library's open transaction. A synchronous SQLite connection has no link, because its COMMIT cannot wait.
 */
export interface DetectedTransaction {
  readonly dialect: DialectName
  readonly client?: Foreign
  readonly link?: () => LibraryLink | Promise<LibraryLink>
  /** Makes the application's further statements fail, if the library would send them after its ROLLBACK. */
  readonly revoke?: () => void
}

export function noTransaction(library: string): HoldfastError<'CONFIG_INVALID'> {
  return new HoldfastError('CONFIG_INVALID', {
    subject: 'transaction',
    problems: [
      `no transaction is open on the ${library} handle; pass the object that belongs to the transaction, and await the call before the transaction ends`,
    ],
  })
}

export function unsupportedDriver(library: string): HoldfastError<'UNSUPPORTED'> {
  return new HoldfastError('UNSUPPORTED', {
    reason: `cannot use this driver or version of ${library}; docs/how-to/your-library.md lists the supported ones`,
  })
}
