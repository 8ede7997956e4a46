import { canonicalJson } from '../../core/validation/json.ts'
import { readExactFields } from './decode.ts'
import { type Mergeable, withStateChecks } from './mergeable.ts'
import {
  assertStamp,
  compareHlcTimestamps,
  decodeHlcTimestamp,
  encodeHlcTimestamp,
  type HlcTimestamp,
} from './stamp.ts'
import { copyAsJson } from './value.ts'

/** A value and the stamp of its write, or null if the register was never written. */
export type LastWriterWins<T> = { readonly stamp: HlcTimestamp; readonly value: T } | null

export interface LastWriterWinsKind<T> extends Mergeable<LastWriterWins<T>> {
  /**
   * Writes `value`, unless the state holds a later write.
   * @throws PAYLOAD_INVALID if the value is not JSON or exceeds 1 MiB, or if the stamp is malformed
   */
  write(state: LastWriterWins<T>, stamp: HlcTimestamp, value: T): LastWriterWins<T>
}

/**
 * Creates a register in which the latest write wins. Other concurrent writes are lost silently. Use it if
 * only the newest value matters (a position, a status), not for sums or sets.
 *
 * Writes are ordered by stamp. Stamps can be equal if two writers use the same replica name. The canonical
 * JSON of the values then breaks the tie.
 * @see Shapiro et al. 2011, section 3.2.1
 * @example
 * ```ts
 * const status = lastWriterWins<string>()
 * const state = status.write(status.empty, clock.tick(), 'on its way')
 * ```
 */
export function lastWriterWins<T>(): LastWriterWinsKind<T> {
  const merge = (a: LastWriterWins<T>, b: LastWriterWins<T>) => (compareWrites(a, b) < 0 ? b : a)
  const methods: LastWriterWinsKind<T> = {
    kind: 'last-writer-wins',
    empty: null,
    merge,
    compare: (a, b) => (['before', 'equal', 'after'] as const)[compareWrites(a, b) + 1] as 'equal',
    write: (state, stamp, value) => {
      assertStamp(stamp)
      return merge(state, { stamp, value: copyAsJson(value) })
    },
    encode: (state) => state && { stamp: encodeHlcTimestamp(state.stamp), value: state.value },
    decode(json) {
      if (json === null) return null
      const { stamp, value } = readExactFields('last-writer-wins', json, ['stamp', 'value'])
      return { stamp: decodeHlcTimestamp(stamp), value: value as T }
    },
  }
  return withStateChecks(methods, isRegister)
}

function isRegister(state: LastWriterWins<unknown>): boolean {
  return state === null || (typeof state?.stamp === 'object' && 'value' in state)
}

function compareWrites<T>(a: LastWriterWins<T>, b: LastWriterWins<T>): -1 | 0 | 1 {
  if (a === b) return 0
  if (a === null) return -1
  if (b === null) return 1
  const byStamp = compareHlcTimestamps(a.stamp, b.stamp)
  if (byStamp !== 0) return byStamp
  const x = canonicalJson(a.value)
  const y = canonicalJson(b.value)
  if (x === y) return 0
  return x < y ? -1 : 1
}
