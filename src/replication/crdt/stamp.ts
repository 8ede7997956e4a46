import { isName } from '../../core/validation/arguments.ts'
import { malformedState } from './decode.ts'
import type { ReplicaId } from './version-vector.ts'

/**
 * A timestamp of a hybrid logical clock. It stays close to the wall clock, and exceeds every stamp that its
 * replica had seen. If event A caused event B, then A has the smaller stamp. However, a smaller stamp does
 * not prove that A caused B.
 * @see Kulkarni, Demirbas, Madappa, Avva, Leone 2014, Logical Physical Clocks
 */
export interface HlcTimestamp {
  /** Milliseconds since 1970, 0 to 2^48 - 1. */
  readonly wallMs: number
  /** Counts the events within one millisecond, 0 to 65535. */
  readonly logical: number
  readonly replica: ReplicaId
}

export const WALL_MS_MAX = 2 ** 48 - 1
export const LOGICAL_MAX = 0xffff

/**
 * Orders stamps by `wallMs`, then `logical`, then `replica`. Returns 0 only for identical stamps.
 * @throws PAYLOAD_INVALID if a timestamp is malformed
 * @example
 * ```ts
 * const sorted = [clock.tick(), clock.tick()].sort(compareHlcTimestamps)
 * ```
 */
export function compareHlcTimestamps(a: HlcTimestamp, b: HlcTimestamp): -1 | 0 | 1 {
  assertStamp(a)
  assertStamp(b)
  if (a.wallMs !== b.wallMs) return a.wallMs < b.wallMs ? -1 : 1
  if (a.logical !== b.logical) return a.logical < b.logical ? -1 : 1
  if (a.replica !== b.replica) return a.replica < b.replica ? -1 : 1
  return 0
}

/**
 * Returns a string such as `0190a1b2c3d4-0007-berlin`. JavaScript's default string order (UTF-16 code units)
 * sorts these strings like `compareHlcTimestamps`.
 * @throws PAYLOAD_INVALID if the stamp is malformed
 * @example
 * ```ts
 * const text = encodeHlcTimestamp(clock.tick())
 * ```
 */
export function encodeHlcTimestamp(stamp: HlcTimestamp): string {
  assertStamp(stamp)
  return `${hex(stamp.wallMs, 12)}-${hex(stamp.logical, 4)}-${stamp.replica}`
}

/**
 * Parses the result of `encodeHlcTimestamp`.
 * @throws PAYLOAD_INVALID if `text` is not a valid result of `encodeHlcTimestamp`
 * @example
 * ```ts
 * clock.observe(decodeHlcTimestamp('0190a1b2c3d4-0007-berlin'))
 * ```
 */
export function decodeHlcTimestamp(text: unknown): HlcTimestamp {
  const parts = typeof text === 'string' ? /^([0-9a-f]{12})-([0-9a-f]{4})-(.+)$/s.exec(text) : null
  const [, wall, logical, replica] = parts ?? []
  if (wall === undefined || logical === undefined || isName('replica', replica) !== true)
    throw malformedState(
      'stamp',
      '$',
      'must be 12 hex digits, 4 hex digits and a replica name, separated by dashes',
    )
  return {
    wallMs: Number.parseInt(wall, 16),
    logical: Number.parseInt(logical, 16),
    replica: replica as string,
  }
}

/**
 * Validates a stamp before it is stored. For example, a fraction or NaN could not be decoded later.
 * @throws PAYLOAD_INVALID
 */
export function assertStamp(stamp: HlcTimestamp): void {
  const { wallMs, logical, replica } = stamp ?? {}
  if (!isWhole(wallMs, WALL_MS_MAX))
    throw malformedState('stamp', '$.wallMs', 'must be whole milliseconds from 0 to 2^48 - 1')
  if (!isWhole(logical, LOGICAL_MAX))
    throw malformedState('stamp', '$.logical', 'must be a whole number from 0 to 65535')
  const nameCheck = isName('replica', replica)
  if (nameCheck !== true) throw malformedState('stamp', '$.replica', nameCheck)
}

function isWhole(value: unknown, max: number): boolean {
  return Number.isInteger(value) && (value as number) >= 0 && (value as number) <= max
}

function hex(value: number, digits: number): string {
  return value.toString(16).padStart(digits, '0')
}
