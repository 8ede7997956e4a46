/**
 * NestJS destroys its providers before it waits for the open requests, so the workers must stop first. A request that
 * waits for a saga then depends on another process. If there is none, it would block the shutdown forever.
 *
 * The workers therefore keep running for a moment, which lets short sagas finish. The remaining waits end with
 * `drainTimeoutMs`, and not at once, because another instance may still produce their results.
 */
import { type Internals, stopWorkers } from '../../api/internals.ts'
import { isAwaited, limitWaits } from '../../work/start/results.ts'

/** How long the workers keep running for waiting callers, and the least time that a caller gets afterwards. */
const GRACE_MS = 5_000
const POLL_MS = 20

export async function stopForShutdown(internals: Internals, drainTimeoutMs: number): Promise<void> {
  if (internals.workers.size === 0) return
  const { store } = internals
  const { clock } = store
  const endMs = clock.monotonic() + drainTimeoutMs
  const leftMs = () => Math.max(0, Math.ceil(endMs - clock.monotonic()))
  const reservedMs = Math.max(drainTimeoutMs - GRACE_MS, drainTimeoutMs / 2)
  while (isAwaited(store) && leftMs() > reservedMs) await clock.sleep(POLL_MS)
  await stopWorkers(internals, { drainTimeoutMs: leftMs() })
  limitWaits(store, () => Math.max(leftMs(), GRACE_MS))
}
