import { type Check, checkArguments, isObject, show } from '../../core/validation/arguments.ts'
import type { CausalOrder } from './order.ts'
import {
  checkVectors,
  type Dot,
  includesDot,
  nextDot,
  type ReplicaId,
  type VersionVector,
} from './version-vector.ts'

/**
 * A dotted version vector: the id of one write (`dot`) and the writes that its writer had seen (`past`).
 *
 * If two clients write concurrently through one server, a plain version vector makes their writes look
 * sequential. Keeping the dot separate from the past shows that they are concurrent.
 * @see Preguiça, Baquero, Almeida, Fonte, Gonçalves 2010, Dotted Version Vectors
 */
export interface DottedVersion {
  readonly dot: Dot
  readonly past: VersionVector
}

/**
 * Returns the version of a new write at `replica`. `past` describes the writes that the client has seen.
 * `known` describes the writes that the replica has seen, and is needed to choose an unused write id (dot).
 * @throws CONFIG_INVALID if the replica name is invalid
 * @see Preguiça et al., "Dotted version vectors" (2010)
 * @example
 * ```ts
 * const version = dottedVersion('berlin', { past: emptyVector, known: emptyVector })
 * ```
 */
export function dottedVersion(
  replica: ReplicaId,
  seen: { past: VersionVector; known: VersionVector },
): DottedVersion {
  checkArguments('dottedVersion', isObject('the second argument', seen))
  const { past, known } = seen
  checkVectors(past, known)
  return { dot: nextDot(known, replica), past }
}

/**
 * Returns the order of `a` relative to `b`, in constant time.
 * @throws CONFIG_INVALID if an argument is invalid
 * @see Preguiça et al., "Dotted version vectors" (2010)
 * @example
 * ```ts
 * const seen = { past: emptyVector, known: emptyVector }
 * compareVersions(dottedVersion('berlin', seen), dottedVersion('paris', seen)) // 'concurrent'
 * ```
 */
export function compareVersions(a: DottedVersion, b: DottedVersion): CausalOrder {
  checkArguments('compareVersions', isVersion(a), isVersion(b))
  if (a.dot.replica === b.dot.replica && a.dot.count === b.dot.count) return 'equal'
  if (includesDot(a.past, b.dot)) return 'after'
  return includesDot(b.past, a.dot) ? 'before' : 'concurrent'
}

function isVersion(value: unknown): Check {
  const { dot, past } = (value ?? {}) as Partial<DottedVersion>
  return (
    (typeof dot === 'object' && past instanceof Map) ||
    `version must be a result of dottedVersion(), got ${show(value)}`
  )
}
