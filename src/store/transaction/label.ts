/**
 * Appends a label to PostgreSQL's `application_name` until the transaction ends. Every role can read it in
 * `pg_stat_activity`, so other processes can tell which sessions belong to one two-phase commit.
 */
import type { TransactionLabel } from '../engine/engine.ts'

/** PostgreSQL truncates longer names, which would cut off the label. */
const MAX_NAME_LENGTH = 63

/**
 * Returns the statements that follow BEGIN on a client of `pg`. They cannot read the current name from the server,
 * because a SELECT takes a snapshot, and the application could then not begin with SET TRANSACTION.
 */
export function setLabel(label: TransactionLabel | undefined, client: object): string[] {
  if (label === undefined) return []
  const { connectionParameters } = client as { connectionParameters?: { application_name?: string } }
  const name = (connectionParameters?.application_name || label.applicationName)
    .replace(/[^ -~]|['\\]/g, '?')
    .slice(0, roomBefore(label))
  return [`set local application_name = '${name} ${label.text}'`]
}

/** Returns a column that sets the label, for a statement that is sent anyway. */
export function labelColumn(label: TransactionLabel): string {
  const name = `left(current_setting('application_name'), ${roomBefore(label)})`
  return `set_config('application_name', ${name} || ' ${label.text}', true) as label`
}

function roomBefore({ text }: TransactionLabel): number {
  return MAX_NAME_LENGTH - text.length - 1
}
