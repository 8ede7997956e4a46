/**
 * Checks the size of a record after `update`. Repeated updates can grow a record without anyone noticing, so
 * a warning is logged once it reaches half of its size limit.
 */

import { HoldfastError } from '../../core/errors/errors.ts'
import type { RecordId } from './record-state.ts'
import type { ResolvedReplica } from './replica-options.ts'

/** The state of a mergeable value, before an update. */
export interface StoredState {
  readonly json: unknown
  /** The number of writer names (see writer-name.ts) under which the record has been changed. */
  readonly writers: number
  readonly isNewWriter: boolean
}

/** Room for the name and the counts of one writer, which do not count towards `maxPayloadBytes`. */
const WRITER_BYTES = 200

/** The collections that this process has warned about. */
const warned = new Set<string>()

/**
 * Checks the result of an update. Pass `stored` if the value is mergeable.
 * @throws PAYLOAD_INVALID if the record is full
 */
export function checkRecordSize(
  { set, maxPayloadBytes, log }: ResolvedReplica,
  { collection, key }: RecordId,
  json: unknown,
  stored: StoredState | undefined,
): void {
  const bytes = sizeOf(json)
  const limitBytes = stored === undefined ? maxPayloadBytes : limitOf(stored, maxPayloadBytes)
  if (bytes <= limitBytes / 2) return
  const remedy = remedyFor(stored)
  if (bytes > limitBytes) {
    const issues = [
      { path: '$', message: `the value has ${bytes} bytes as JSON; the limit is ${limitBytes}` },
    ]
    throw new HoldfastError('PAYLOAD_INVALID', { subject: `value of "${collection}"`, issues, remedy })
  }
  const name = JSON.stringify([set, collection])
  if (warned.has(name)) return
  warned.add(name)
  const message = `a replicated record is more than half full, and a full one rejects updates; ${remedy}`
  log.warn(message, { collection, key, bytes, limitBytes })
}

/**
 * Returns the size limit of a mergeable value. It is never below the current size, because merges can grow a
 * value beyond `maxPayloadBytes`, and updates that shrink it must still be accepted.
 */
function limitOf({ json, writers, isNewWriter }: StoredState, maxPayloadBytes: number): number {
  return Math.max(maxPayloadBytes + writers * WRITER_BYTES, sizeOf(json)) + (isNewWriter ? WRITER_BYTES : 0)
}

function remedyFor(stored: StoredState | undefined): string {
  const split = 'split it into several records, or raise maxPayloadBytes'
  const writers = stored === undefined ? 0 : stored.writers + Number(stored.isNewWriter)
  if (writers < 2) return `the value has grown; ${split}`
  return `the value has grown, and keeps the names of ${writers} writers; ${split}`
}

function sizeOf(json: unknown): number {
  return Buffer.byteLength(JSON.stringify(json))
}
