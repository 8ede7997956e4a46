import {
  compareVectors,
  decodeVector,
  encodeVector,
  mergeVectors,
  type VersionVector,
} from '../causality/index.ts'
import { HoldfastError } from '../core/errors.ts'
import { hashRecordId, type RecordId } from './record-state.ts'

/**
 * Encodes the versions that a client has seen as an opaque string that is valid in an ETag. The format is
 * `<hash of the record id>.<vector in base64url>`.
 */
export function encodeContext(record: RecordId, context: VersionVector): string {
  return `${hashRecordId(record)}.${Buffer.from(JSON.stringify(encodeVector(context))).toString('base64url')}`
}

/** @throws PAYLOAD_INVALID for a malformed context, and for the context of another record */
export function decodeContext(record: RecordId, text: string): VersionVector {
  const [, hash, encoded] = /^([\w-]{16})\.([\w-]{0,16384})$/.exec(text) ?? []
  if (encoded === undefined) throw malformed('must be a context that a replica returned')
  if (hash !== hashRecordId(record)) throw malformed('belongs to another record')
  try {
    return decodeVector(JSON.parse(Buffer.from(encoded, 'base64url').toString()))
  } catch {
    throw malformed('must be a context that a replica returned')
  }
}

/**
 * Compares the writes that the caller has seen (`past`) with the writes that this store has (`local`).
 * `floors` holds each member's highest write count in the records that this store has pruned.
 *
 * - `covers`: the caller has seen every stored write.
 * - `stale`: the caller has missed a write.
 * - `ahead`: the caller claims to have seen writes that this store has not received. The claim could be
 *   forged. If it were accepted, future writes with those counts would be discarded as already replaced.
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
 * Returns whether the caller has seen all stored writes. If the record has no row, the result is true only if
 * `past` is empty. The record may have been deleted and pruned, and the store cannot tell whether the caller
 * has seen that deletion.
 */
export function covers(past: VersionVector, local: VersionVector): boolean {
  const order = compareVectors(past, local)
  return order === 'equal' || (order === 'after' && local.size > 0)
}

function malformed(message: string): HoldfastError<'PAYLOAD_INVALID'> {
  return new HoldfastError('PAYLOAD_INVALID', { subject: 'context', issues: [{ path: '$', message }] })
}
