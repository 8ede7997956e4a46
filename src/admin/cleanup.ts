import { attemptExpiry } from '../messaging/inbox/crash-records.ts'
import { messageExpiry } from '../messaging/queue/retention.ts'
import { fenceExpiry } from '../primitives/fence/fence-statements.ts'
import { recordExpiry } from '../primitives/idempotency/expiry.ts'
import { memberExpiry } from '../primitives/lease/expiry.ts'
import { Cleanup } from '../primitives/worker/expiry.ts'
import { replicaExpiries } from '../replication/replica/expiry.ts'
import { tombstoneExpiry } from '../replication/replica/prune.ts'
import { changeSweep } from '../replication/replica/sums/stored-sums.ts'
import type { Store } from '../store/store.ts'
import { abortExpiry } from '../two-phase/expiry.ts'
import { windowExpiry } from '../work/claim/rates.ts'
import { workExpiry } from '../work/runner/retention.ts'
import { auditExpiries } from './actions/audit.ts'
import { historyExpiry } from './history.ts'

const EXPIRIES = [
  recordExpiry,
  workExpiry,
  windowExpiry,
  attemptExpiry,
  memberExpiry,
  abortExpiry,
  tombstoneExpiry,
  ...replicaExpiries,
  changeSweep,
  ...auditExpiries,
  historyExpiry,
  messageExpiry,
  fenceExpiry,
]

/**
 * Returns the cleanup that deletes expired rows from all tables. See docs/reference/tables.md for their
 * retention periods. Two-phase commit decisions are deleted by recovery instead, which must first check them
 * against each participant (two-phase/prune.ts).
 */
export function createCleanup(store: Store): Cleanup {
  return new Cleanup(store, EXPIRIES)
}
