import { asOwnWork } from '../../core/diagnostics/channels.ts'
import type { Log } from '../../core/diagnostics/log.ts'
import { isPermanent } from '../../core/errors/errors.ts'
import type { Store } from '../store.ts'
import { pruneCommitMarkers } from './commit-marker.ts'

const EVERY_MIN_MS = 1_000
const EVERY_MAX_MS = 600_000

/**
 * Returns a rate-limited function that deletes old commit markers in the background. The store has no worker
 * of its own, so it calls this function after each commit with `commitMarker: true`.
 */
export function commitMarkerPruner(store: Store, retentionMs: number, log: Log): () => void {
  const intervalMs = Math.min(EVERY_MAX_MS, Math.max(EVERY_MIN_MS, retentionMs / 20))
  let dueMs: number | undefined
  return () => {
    const { clock } = store
    const nowMs = clock.monotonic()
    const due = dueMs !== undefined && nowMs >= dueMs
    if (dueMs !== undefined && !due) return
    // Jitter keeps the processes of a service from pruning at the same time.
    dueMs = nowMs + intervalMs * (0.5 + clock.random())
    if (!due) return
    asOwnWork(() => pruneCommitMarkers(store, { olderThanMs: retentionMs })).catch((error: unknown) => {
      if (!isPermanent(error)) log.warn('could not delete old commit markers; retrying later', { error })
    })
  }
}
