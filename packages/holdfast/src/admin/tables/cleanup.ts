import { attemptExpiry } from '../../messaging/inbox/crash-records.ts'
import { messageExpiry } from '../../messaging/queue/retention.ts'
import { recordExpiry } from '../../primitives/idempotency/tables.ts'
import { memberExpiry } from '../../primitives/lease/tables.ts'
import { deleteExpired } from '../../primitives/worker/expiry.ts'
import { replicaExpiries } from '../../replication/replica/tables.ts'
import type { Store } from '../../store/store.ts'
import { windowExpiry } from '../../workflows/saga/runner/rates.ts'
import { sagaExpiry } from '../../workflows/saga/runner/retention.ts'
import { auditExpiries } from '../api/actions/audit.ts'

const EXPIRIES = [
  recordExpiry,
  sagaExpiry,
  windowExpiry,
  attemptExpiry,
  memberExpiry,
  ...replicaExpiries,
  ...auditExpiries,
  messageExpiry,
]

/**
 * Deletes one batch of expired rows from every table, whoever wrote them. Returns true if more are left.
 * docs/reference/tables.md says who sets each lifetime.
 */
export function cleanUp(store: Store, signal: AbortSignal): Promise<boolean> {
  return deleteExpired(store, EXPIRIES, signal)
}
