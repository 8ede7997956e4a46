/**
 * The payload of an outbox notification lists the outbox's partitions with new messages. It is empty if a
 * delayed message may be due, and starts with `QUEUE_NOTICE` if the queue has new messages.
 */
import type { Log } from '../../core/diagnostics/log.ts'
import { type Listening, listen } from '../../store/notifications.ts'
import type { Store } from '../../store/store.ts'

export const QUEUE_NOTICE = 'queue '

/** `onNotice` receives undefined if notifications may have been missed. */
export function listenForCommits(
  store: Store,
  log: Log,
  onNotice: (notice: string | undefined) => void,
): Listening | undefined {
  const onBroken = (error: unknown) =>
    log.info('no notifications arrive; polling for messages instead', { error })
  return listen(store, 'messages', { onNotice, onBroken })
}
