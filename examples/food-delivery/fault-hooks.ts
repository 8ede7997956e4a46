/**
 * The demo's only use of private code. To do damage, it crashes Holdfast between two writes, watches its backlog,
 * and removes its mechanisms one by one. An application needs none of this, so do not copy it.
 */
import type { OwnTransaction } from 'holdfast'
import type { OwnScope } from 'holdfast/internal/testing'

export {
  barrierOf,
  failpoint,
  failpointNames,
  failpoints,
  internalsOf,
  type Participant,
  seededRandom,
  stepRoute,
} from 'holdfast/internal/testing'

/** Returns `tx` with the members that its public type omits. */
export function privateSideOf(tx: OwnTransaction): OwnScope {
  return tx as OwnScope
}
