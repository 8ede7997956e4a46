import { HoldfastError } from '../../core/errors/errors.ts'
import {
  compareVectors,
  decodeVector,
  encodeVector,
  mergeVectors,
  type VersionVector,
} from '../crdt/index.ts'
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
