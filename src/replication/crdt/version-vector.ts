import { HoldfastError } from '../../core/errors/errors.ts'
import {
  type Check,
  checkArguments,
  isCount,
  isName,
  isObject,
  show,
} from '../../core/validation/arguments.ts'
import { malformedState, readPairs } from './decode.ts'
import { type CausalOrder, orderOf } from './order.ts'

/** The name of a writer. Two writers must not share a name, and a writer must never reuse a count. */
export type ReplicaId = string

/** The id of one event: its replica, and its number among that replica's events, starting at 1. */
export interface Dot {
  readonly replica: ReplicaId
  readonly count: number
}

/**
 * The number of known events per replica. For example, `berlin => 3` means that events 1 to 3 of `berlin` are
 * known. A missing entry counts as 0.
 *
 * Size: one entry per replica that has written. Counts are at most 2^53 - 1.
 * @see Parker et al. 1983, Detection of Mutual Inconsistency in Distributed Systems
 */
export type VersionVector = ReadonlyMap<ReplicaId, number>

/** The version vector without any event. */
export const emptyVector: VersionVector = new Map()

/**
 * Returns the order of `a` relative to `b`.
 * @throws CONFIG_INVALID if a vector is not a Map, for example because it is still encoded
 * @see Parker et al., "Detection of mutual inconsistency in distributed systems" (1983)
 * @example
 * ```ts
 * compareVectors(incrementVector(emptyVector, 'a'), incrementVector(emptyVector, 'b')) // 'concurrent'
 * ```
 */
export function compareVectors(a: VersionVector, b: VersionVector): CausalOrder {
  checkVectors(a, b)
  if (a === b) return 'equal'
  return orderOf(exceeds(a, b), exceeds(b, a))
}

/**
 * Returns a vector with the higher count for each replica. The result may be `a` or `b` itself.
 * @throws CONFIG_INVALID if a vector is not a Map, for example because it is still encoded
 * @see Parker et al., "Detection of mutual inconsistency in distributed systems" (1983)
 * @example
 * ```ts
 * const both = mergeVectors(incrementVector(emptyVector, 'a'), incrementVector(emptyVector, 'b'))
 * ```
 */
export function mergeVectors(a: VersionVector, b: VersionVector): VersionVector {
  checkVectors(a, b)
  if (!exceeds(b, a)) return a
  if (!exceeds(a, b)) return b
  const merged = new Map(a)
  for (const [replica, count] of b) if (count > (a.get(replica) ?? 0)) merged.set(replica, count)
  return merged
}

/**
 * Returns whether the vector includes the event `dot`.
 * @throws CONFIG_INVALID if an argument is invalid
 * @example
 * ```ts
 * includesDot(incrementVector(emptyVector, 'berlin'), nextDot(emptyVector, 'berlin')) // true
 * ```
 */
export function includesDot(vector: VersionVector, dot: Dot): boolean {
  checkVectors(vector, vector)
  if (typeof dot?.count !== 'number')
    checkArguments(
      'version vector',
      isObject('dot', dot),
      isCount('dot.count', dot?.count, 0, Number.MAX_SAFE_INTEGER),
    )
  return dot.count <= (vector.get(dot.replica) ?? 0)
}

/**
 * Returns the id for the next event of `replica`. Its count is one higher than the count in `vector`.
 * @throws CONFIG_INVALID if the replica name is invalid, or the count would exceed 2^53 - 1
 * @example
 * ```ts
 * const dot = nextDot(emptyVector, 'berlin')
 * ```
 */
export function nextDot(vector: VersionVector, replica: ReplicaId): Dot {
  checkVectors(vector, vector)
  checkReplica(replica)
  const count = (vector.get(replica) ?? 0) + 1
  if (count > Number.MAX_SAFE_INTEGER)
    throw new HoldfastError('CONFIG_INVALID', {
      subject: 'version vector',
      problems: [`the count of replica ${JSON.stringify(replica)} would exceed 2^53 - 1`],
    })
  return { replica, count }
}

/** Returns a vector that also includes `dot` and all earlier events of the same replica. */
export function withDot(vector: VersionVector, dot: Dot): VersionVector {
  return includesDot(vector, dot) ? vector : new Map(vector).set(dot.replica, dot.count)
}

/**
 * Returns a vector with one more event of `replica`.
 * @throws CONFIG_INVALID if the name is invalid
 * @example
 * ```ts
 * const vector = incrementVector(emptyVector, 'berlin')
 * ```
 */
export function incrementVector(vector: VersionVector, replica: ReplicaId): VersionVector {
  return withDot(vector, nextDot(vector, replica))
}

/**
 * Returns [replica, count] pairs sorted by replica, so that equal vectors have equal JSON.
 * @throws CONFIG_INVALID if a vector is not a Map, for example because it is still encoded
 * @example
 * ```ts
 * encodeVector(incrementVector(emptyVector, 'berlin')) // [['berlin', 1]]
 * ```
 */
export function encodeVector(vector: VersionVector): [ReplicaId, number][] {
  checkVectors(vector, vector)
  return [...vector].sort(([a], [b]) => (a < b ? -1 : 1))
}

/**
 * Parses the result of `encodeVector`.
 * @throws PAYLOAD_INVALID unless the names are sorted and unique, and the counts are from 1 to 2^53 - 1
 * @example
 * ```ts
 * const vector = decodeVector([['berlin', 1]])
 * ```
 */
export function decodeVector(json: unknown): VersionVector {
  const pairs = readPairs('version vector', json)
  const vector = new Map<ReplicaId, number>()
  let last: string | undefined
  for (const [i, [replica, count]] of pairs.entries()) {
    const path = `$[${i}]`
    const nameCheck = isName('replica', replica)
    if (nameCheck !== true) throw malformedState('version vector', path, nameCheck)
    if (!Number.isSafeInteger(count) || (count as number) < 1)
      throw malformedState('version vector', path, 'count must be a whole number from 1 to 2^53 - 1')
    if (last !== undefined && !(last < (replica as string)))
      throw malformedState('version vector', path, 'replica names must be sorted and unique')
    last = replica as string
    vector.set(last, count as number)
  }
  return vector
}

/** @throws CONFIG_INVALID unless `replica` is a name of 1 to 200 characters */
export function checkReplica(replica: unknown): asserts replica is ReplicaId {
  const nameCheck = isName('replica', replica)
  if (nameCheck !== true)
    throw new HoldfastError('CONFIG_INVALID', { subject: 'version vector', problems: [nameCheck] })
}

/**
 * @throws CONFIG_INVALID unless both arguments are Maps. A JavaScript caller might pass an encoded vector.
 */
export function checkVectors(a: unknown, b: unknown): void {
  if (isVector(a) && isVector(b)) return
  checkArguments('version vector', checkVector(a), checkVector(b))
}

export function isVector(value: unknown): value is VersionVector {
  return value instanceof Map
}

function checkVector(value: unknown): Check {
  return (
    isVector(value) || `a version vector must be a Map (use emptyVector or decodeVector), got ${show(value)}`
  )
}

/** Returns whether `a` includes an event that `b` does not. */
function exceeds(a: VersionVector, b: VersionVector): boolean {
  for (const [replica, count] of a) if (count > (b.get(replica) ?? 0)) return true
  return false
}
