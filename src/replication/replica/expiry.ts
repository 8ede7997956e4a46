import type { Expiry } from '../../primitives/worker/expiry.ts'

export const CONFLICT_RETENTION_MS = 30 * 86_400_000

export const replicaExpiries: readonly Expiry[] = [
  {
    table: 'replica_conflict',
    key: 'id',
    order: 'at_ms + retention_ms',
    afterMs: 0,
  },
  {
    table: 'replica_ack',
    key: 'change_id, replica',
    order: 'at_ms',
    afterMs: 86_400_000,
  },
]
