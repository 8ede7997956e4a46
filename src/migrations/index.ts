/** Lists the versions of Holdfast's schema. To change a table, see docs/contributing/migrations.md. */

import { lockTables } from '../concurrency/lock/store/tables.ts'
import { idTables } from '../id/tables.ts'
import { deadLetterTables } from '../messaging/dead-letters/tables.ts'
import { inboxTables } from '../messaging/inbox/tables.ts'
import { outboxNumbers } from '../messaging/outbox/numbers.ts'
import { outboxTables } from '../messaging/outbox/tables.ts'
import { queueTables } from '../messaging/queue/tables.ts'
import { fenceTables } from '../primitives/fence/tables.ts'
import { idempotencyTables } from '../primitives/idempotency/tables.ts'
import { leaseTables } from '../primitives/lease/tables.ts'
import { replicaSumTables } from '../replication/replica/sums/tables.ts'
import { replicaTables } from '../replication/replica/tables.ts'
import { auditTables } from '../store/migrations/audit-tables.ts'
import type { Migration } from '../store/migrations/migration-sql.ts'
import { placementTables } from '../store/migrations/placement-tables.ts'
import { twoPhaseTables } from '../two-phase/tables.ts'
import { startRequestTable } from '../work/rows/start-request-table.ts'
import { workTables } from '../work/rows/tables.ts'

/** The tables of version 1, in creation order. Each part defines them in its own `tables.ts`. */
const FIRST_TABLES = [
  leaseTables,
  idempotencyTables,
  fenceTables,
  outboxTables,
  outboxNumbers,
  deadLetterTables,
  inboxTables,
  queueTables,
  twoPhaseTables,
  lockTables,
  idTables,
  workTables,
  startRequestTable,
  replicaTables,
  replicaSumTables,
  auditTables,
  placementTables,
]

export const migrations: readonly Migration[] = [
  {
    version: 1,
    readableFrom: 1,
    statements: (...given) => FIRST_TABLES.flatMap((tables) => tables(...given)),
  },
]
