/**
 * Lists the tables that each part of Holdfast needs. Each part defines them in its own `tables.ts`.
 *
 * To add a column:
 * 1. Open the part's `tables.ts`, for example `src/messaging/outbox/tables.ts`.
 * 2. Append an entry to `migrations`, with the next `revision` and an `alter table` statement for each
 *    database. Never edit an existing entry.
 * 3. Keep the previous `readableFrom` if older code still works. Otherwise set it to the new revision.
 * 4. Run `npm test -- test/admin/tables`, and commit the SQL files that the test records.
 * 5. Update the documentation, as listed in docs/contributing/migrations.md.
 */

import { lockTables } from '../../concurrency/lock/store/tables.ts'
import { checkArguments, isList, show } from '../../core/validation/arguments.ts'
import { idTables } from '../../id/tables.ts'
import { queueTables } from '../../messaging/broker/store-queue/tables.ts'
import { deadLetterTables } from '../../messaging/dead-letters/tables.ts'
import { inboxTables } from '../../messaging/inbox/tables.ts'
import { outboxTables } from '../../messaging/outbox/tables.ts'
import { fenceTables } from '../../primitives/fence/tables.ts'
import { effectTables } from '../../primitives/idempotency/tables.ts'
import { leaseTables } from '../../primitives/lease/tables.ts'
import { replicaTables } from '../../replication/replica/tables.ts'
import { auditTables } from '../../store/migrations/audit-tables.ts'
import { type TableSet, withNeeded } from '../../store/migrations/migration-runner.ts'
import { storeTables } from '../../store/transaction/commit-marker-tables.ts'
import { sagaTables } from '../../workflows/saga/journal/tables.ts'
import { twoPhaseTables } from '../../workflows/two-phase/tables.ts'

/** All of Holdfast's tables, in creation order. Install them with `migrate(store, allTables)`. */
export const allTables: readonly TableSet[] = [
  storeTables,
  leaseTables,
  effectTables,
  fenceTables,
  outboxTables,
  deadLetterTables,
  inboxTables,
  queueTables,
  twoPhaseTables,
  lockTables,
  idTables,
  sagaTables,
  replicaTables,
  auditTables,
]

const outbox = [leaseTables, outboxTables, deadLetterTables]
const inbox = [leaseTables, effectTables, deadLetterTables, inboxTables]

/** The tables that each part of Holdfast reads or writes, including the tables of its dependencies. */
const TABLES_OF = {
  outbox,
  inbox,
  queue: [queueTables, fenceTables],
  saga: [leaseTables, effectTables, sagaTables],
  participant: [effectTables],
  'two-phase': [twoPhaseTables],
  lock: [leaseTables, fenceTables, lockTables],
  id: [leaseTables, idTables],
  replica: [...outbox, ...inbox, replicaTables],
  lease: [leaseTables],
  effects: [effectTables],
  fence: [fenceTables],
  store: [storeTables],
} satisfies Record<string, readonly TableSet[]>

export type PartName = keyof typeof TABLES_OF

export const partNames = Object.keys(TABLES_OF) as readonly PartName[]

/**
 * Returns the tables that these parts need: `migrate(store, tablesFor(['outbox', 'saga']))`.
 * @throws CONFIG_INVALID for an unknown part
 */
export function tablesFor(parts: readonly PartName[]): TableSet[] {
  checkArguments('tablesFor', isList('parts', parts))
  checkArguments(
    'tablesFor',
    ...parts.map(
      (part) => partNames.includes(part) || `${show(part)} is not a part (known: ${partNames.join(', ')})`,
    ),
  )
  return allTables.filter((set) => parts.some((part) => withNeeded(TABLES_OF[part]).includes(set)))
}

export { diffMigrations, migrate, type TableSet } from '../../store/migrations/migration-runner.ts'
export {
  auditTables,
  deadLetterTables,
  effectTables,
  fenceTables,
  idTables,
  inboxTables,
  leaseTables,
  lockTables,
  outboxTables,
  queueTables,
  replicaTables,
  sagaTables,
  storeTables,
  twoPhaseTables,
}
