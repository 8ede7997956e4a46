import type { SendToDriver } from '../../store/engine/engine.ts'
import type { CommitGate } from '../../store/orm/gate.ts'
import type { DetectedTransaction } from '../../store/orm/link.ts'
import { watchCallbacks } from '../../store/orm/watch-callbacks.ts'

/**
 * Builds the adapter's `find` method for a library that only opens transactions through a callback, as in
 * `db.transaction(callback)`. See `watchCallbacks`.
 */
export function findInCallbacks(
  library: string,
  [target, method, ...nested]: readonly [target: object, method: string, ...nested: string[]],
  senderOf: (tx: object) => SendToDriver,
  reportFailures: (tx: object, gate: CommitGate) => boolean,
): (tx: object) => DetectedTransaction | undefined {
  const open = watchCallbacks(target, method, nested)
  return (tx) => {
    const watched = open.get(tx)
    return (
      watched && {
        link: () => ({
          library,
          ...watched,
          send: senderOf(tx),
          reportFailures: () => reportFailures(tx, watched.gate),
        }),
      }
    )
  }
}
