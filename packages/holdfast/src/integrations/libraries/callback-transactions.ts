import type { SendToDriver } from '../../store/engine/engine.ts'
import type { DetectedTransaction } from '../../store/orm/link.ts'
import { watchCallbacks } from '../../store/orm/watch-callbacks.ts'

/** Returns `find` for a library whose transactions always have a callback. See `watchCallbacks`. */
export function findInCallbacks(
  library: string,
  [target, method, ...nested]: readonly [target: object, method: string, ...nested: string[]],
  senderOf: (tx: object) => SendToDriver,
): (tx: object) => DetectedTransaction | undefined {
  const open = watchCallbacks(target, method, nested)
  return (tx) => {
    const watched = open.get(tx)
    return watched && { link: () => ({ library, ...watched, send: senderOf(tx) }) }
  }
}
