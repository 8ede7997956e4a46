import {
  compareVectors,
  decodeVector,
  encodeVector,
  mergeVectors,
  type VersionVector,
} from '../causality/index.ts'
import { HoldfastError } from '../core/errors.ts'
import { hashRecordId, type RecordId } from './record.ts'

/**
 * Encodes the versions that a client has seen as opaque text for an entity tag: the record's hash, a dot, and the
 * vector.
 */
export function encodeContext(record: RecordId, context: VersionVector): string {
  return `${hashRecordId(record)}.${Buffer.from(JSON.stringify(encodeVector(context))).toString('base64url')}`
}

/** @throws PAYLOAD_INVALID for a malformed context, and for the context of another record */
export function decodeContext(record: RecordId, text: string): VersionVector {
  const [, hash, encoded] = /^([\w-]{16})\.([\w-]{0,16384})$/.exec(text) ?? []
  if (encoded === undefined) throw malformed('not a context that a replica returned')
  if (hash !== hashRecordId(record)) throw malformed('the context of another record')
  try {
    return decodeVector(JSON.parse(Buffer.from(encoded, 'base64url').toString()))
  } catch {
    throw malformed('not a context that a replica returned')
  }
}

/**
 * Compares a caller's context with the stored one. `floors` are the highest counts of pruned records.
 *
 * `ahead`: the caller claims writes that have not arrived. Accepting a forged claim would discard those writes later.
 */
export function standing(
  past: VersionVector,
  here: VersionVector,
  floors: VersionVector,
): 'covers' | 'stale' | 'ahead' {
  const order = compareVectors(past, here)
  if (order === 'equal') return 'covers'
  if (order === 'before') return 'stale'
  const reached = compareVectors(past, mergeVectors(here, floors))
  if (reached === 'after' || reached === 'concurrent') return 'ahead'
  return covers(past, here) ? 'covers' : 'stale'
}

/** Returns whether the caller has seen all stored writes. After pruning, nothing shows whether it has seen the deletion. */
export function covers(past: VersionVector, here: VersionVector): boolean {
  const order = compareVectors(past, here)
  return order === 'equal' || (order === 'after' && here.size > 0)
}

function malformed(message: string): HoldfastError<'PAYLOAD_INVALID'> {
  return new HoldfastError('PAYLOAD_INVALID', { subject: 'context', issues: [{ path: '$', message }] })
}
