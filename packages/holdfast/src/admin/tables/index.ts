/**
 * Lists all of Holdfast's tables. Each part defines its tables in its own `tables.ts`.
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
import { idTables } from '../../id/tables.ts'
import { deadLetterTables } from '../../messaging/dead-letters/tables.ts'
import { inboxTables } from '../../messaging/inbox/tables.ts'
import { outboxTables } from '../../messaging/outbox/tables.ts'
import { queueTables } from '../../messaging/queue/tables.ts'
import { fenceTables } from '../../primitives/fence/tables.ts'
import { idempotencyTables } from '../../primitives/idempotency/tables.ts'
import { leaseTables } from '../../primitives/lease/tables.ts'
import { replicaTables } from '../../replication/replica/tables.ts'
import { auditTables } from '../../store/migrations/audit-tables.ts'
import type { TableSet } from '../../store/migrations/migration-runner.ts'
import { sagaTables } from '../../workflows/saga/journal/tables.ts'
import { twoPhaseTables } from '../../workflows/two-phase/tables.ts'

/** All of Holdfast's tables, in creation order. `hf.migrate` creates them. */
export const allTables: readonly TableSet[] = [
  leaseTables,
  idempotencyTables,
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

export { diffMigrations, migrate, type TableSet } from '../../store/migrations/migration-runner.ts'
export { deadLetterTables, lockTables, outboxTables }
