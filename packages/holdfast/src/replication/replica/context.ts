import { HoldfastError } from '../../core/errors/errors.ts'
import {
  compareVectors,
  type Dot,
  decodeVector,
  encodeVector,
  mergeVectors,
  type VersionVector,
} from '../crdt/index.ts'
import { withDot } from '../crdt/version-vector.ts'
import { isMergeable, type MergePolicy } from './policy.ts'
import { hashRecordId, type RecordId, type RecordState } from './record-state.ts'

/** The writes of a record that a client has seen. */
export interface ClientContext {
  readonly past: VersionVector
  /**
   * The client's own write, if `past` cannot include it. A vector has no gaps, so it cannot have write 5 of a replica
   * if the client has missed write 4.
   */
  readonly own?: Dot | undefined
}

/** Returns the writes that a store must have before it serves the client. */
export function requiredBy({ past, own }: ClientContext): VersionVector {
  return own === undefined ? past : withDot(past, own)
}

/**
 * Returns the context of a client that has read `state`. A value that merges can have many writers, and a context
 * must fit into a header. Its live dots suffice, because each of its writes includes all earlier ones.
 */
export function contextOf({ context, alive }: RecordState, policy: MergePolicy): ClientContext {
  return {
    past: isMergeable(policy) ? new Map(alive.map(({ replica, count }) => [replica, count])) : context,
  }
}

/** Returns an opaque string that is valid in an ETag: `<hash of the record id>.<past>[.<own>]`, in base64url. */
export function encodeContext(record: RecordId, { past, own }: ClientContext): string {
  const vectors = own === undefined ? [past] : [past, new Map([[own.replica, own.count]])]
  const encoded = vectors.map((vector) =>
    Buffer.from(JSON.stringify(encodeVector(vector))).toString('base64url'),
  )
  return [hashRecordId(record), ...encoded].join('.')
}

/** @throws PAYLOAD_INVALID for a malformed context, and for the context of another record */
export function decodeContext(record: RecordId, text: string): ClientContext {
  const [, hash, past, own] = /^([\w-]{16})\.([\w-]{0,16384})(?:\.([\w-]{1,1024}))?$/.exec(text) ?? []
  if (past === undefined) throw malformed('must be a context that a replica returned')
  if (hash !== hashRecordId(record)) throw malformed('belongs to another record')
  const decode = (part: string) => decodeVector(JSON.parse(Buffer.from(part, 'base64url').toString()))
  try {
    const [dot] = own === undefined ? [] : decode(own)
    return { past: decode(past), own: dot && { replica: dot[0], count: dot[1] } }
  } catch {
    throw malformed('must be a context that a replica returned')
  }
}

/**
 * Checks whether the caller is up to date. `past` describes the writes seen by the caller, `local` the stored
 * writes, and `floors` the pruned writes.
 *
 * - `covers`: the caller has seen every stored write.
 * - `stale`: the caller has missed a write.
 * - `ahead`: the caller claims to know writes that have not arrived here. Such a context must be rejected,
 *   because a forged context could make the store discard future writes.
 */
export function classifyContext(
  past: VersionVector,
  local: VersionVector,
  floors: VersionVector,
): 'covers' | 'stale' | 'ahead' {
  const order = compareVectors(past, local)
  if (order === 'equal') return 'covers'
  if (order === 'before') return 'stale'
  const reached = compareVectors(past, mergeVectors(local, floors))
  if (reached === 'after' || reached === 'concurrent') return 'ahead'
  return covers(past, local) ? 'covers' : 'stale'
}

/**
 * Returns whether the caller has seen all stored writes. If the caller has seen a record that no longer has a
 * row, the result is false: the caller may have missed the deletion.
 */
export function covers(past: VersionVector, local: VersionVector): boolean {
  const order = compareVectors(past, local)
  return order === 'equal' || (order === 'after' && local.size > 0)
}

function malformed(message: string): HoldfastError<'PAYLOAD_INVALID'> {
  return new HoldfastError('PAYLOAD_INVALID', { subject: 'context', issues: [{ path: '$', message }] })
}
