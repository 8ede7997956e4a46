import { HoldfastError } from '../../core/errors/errors.ts'
import {
  type Dot,
  decodeVector,
  emptyVector,
  encodeVector,
  includesDot,
  type VersionVector,
} from '../crdt/index.ts'
import { withDot } from '../crdt/version-vector.ts'
import { hashRecordId, type RecordId, type RecordState } from './record-state.ts'
import { floorOf } from './writer-name.ts'

/** The writes of a record that a client has seen. */
export interface ClientContext {
  readonly past: VersionVector
  /**
   * The client's own write, if `past` cannot include it. A version vector cannot represent gaps, so it cannot
   * say that the client has seen write 5 of a replica but not write 4.
   */
  readonly own?: Dot | undefined
}

/** Returns the writes that a store must have before it serves the client. */
export function requiredBy({ past, own }: ClientContext): VersionVector {
  return own === undefined ? past : withDot(past, own)
}

/**
 * Returns the context of a client that has read `state`. A record can have many writers, and a context must
 * fit into a header. So it lists only the writes of the current versions. That is enough, because a store
 * that has received a write also knows about all writes that it replaced.
 */
export function contextOf({ alive }: RecordState): ClientContext {
  return { past: new Map(alive.map(({ replica, count }) => [replica, count])) }
}

/**
 * Returns the context of the client whose write `dot` has led to `state`. That write has replaced all
 * versions that the client had seen.
 */
export function contextAfter({ alive }: RecordState, dot: Dot): ClientContext {
  const hasGap = alive.some(({ replica, count }) => replica === dot.replica && count < dot.count)
  return hasGap ? { past: emptyVector, own: dot } : { past: withDot(emptyVector, dot) }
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
 * Returns whether the caller claims to know writes that are neither stored nor pruned here. Such a context must be
 * rejected, because a forged context could make the store discard future writes.
 */
export function isAhead(past: VersionVector, { context }: RecordState, floors: VersionVector): boolean {
  return [...past].some(
    ([writer, count]) => count > Math.max(context.get(writer) ?? 0, floorOf(floors, writer)),
  )
}

/**
 * Returns whether the caller has seen all stored versions. If the caller has seen a record that no longer has a
 * row, the result is false: the caller may have missed the deletion.
 */
export function covers(past: VersionVector, { alive }: RecordState): boolean {
  return alive.length === 0 ? past.size === 0 : alive.every((dot) => includesDot(past, dot))
}

function malformed(message: string): HoldfastError<'PAYLOAD_INVALID'> {
  return new HoldfastError('PAYLOAD_INVALID', { subject: 'context', issues: [{ path: '$', message }] })
}
