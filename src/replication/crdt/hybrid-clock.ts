import * as v from 'valibot'
import { HoldfastError } from '../../core/errors/errors.ts'
import { systemClock } from '../../core/time/clock.ts'
import { checkArguments, isObject, show } from '../../core/validation/arguments.ts'
import {
  clock,
  durationMs,
  resolveOptions,
  storedName,
  valueThat,
} from '../../core/validation/option-schemas.ts'
import { assertStamp, type HlcTimestamp, LOGICAL_MAX, WALL_MS_MAX } from './stamp.ts'

const HybridClockOptions = v.object({
  /** The name of this replica. It orders stamps with equal times. */
  replica: storedName(),
  /** How far a stamp of another replica may be ahead of this machine's clock. Default 60,000. */
  maxDriftMs: v.optional(durationMs({ min: 0 }), 60_000),
  /**
   * The latest stamp that this replica stored. Pass it after a restart, so that new stamps are greater.
   * Default: none.
   */
  last: v.optional(valueThat<HlcTimestamp>('a stamp', (value) => isObject('last', value) === true)),
  /** The source of time, for tests. Default: the system's clock. */
  clock: v.optional(clock, systemClock),
})
export type HybridClockOptions = v.InferInput<typeof HybridClockOptions>

/** Returns increasing stamps, even if the machine's clock goes back. */
export interface HybridClock {
  /**
   * Returns a stamp for a local event. It exceeds every stamp that this clock has returned or observed.
   * @throws CONFIG_INVALID if the time exceeds 2^48 - 1 ms (the year 10889)
   */
  tick(): HlcTimestamp
  /**
   * Records a stamp of another replica, so that later stamps of this clock exceed it. An error leaves the
   * clock unchanged.
   * @throws CLOCK_DRIFT if the stamp is more than `maxDriftMs` ahead; PAYLOAD_INVALID if it is malformed
   */
  observe(remote: HlcTimestamp): void
  /** The latest stamp that was returned or observed. Store it together with the stamped value. */
  readonly last: HlcTimestamp
}

/**
 * Creates a hybrid logical clock.
 * @throws CONFIG_INVALID; PAYLOAD_INVALID if `last` is malformed
 * @see Kulkarni et al., "Logical physical clocks" (2014)
 * @example
 * ```ts
 * const clock = createHybridClock({ replica: 'berlin' })
 * const stamp = clock.tick()
 * ```
 */
export function createHybridClock(options: HybridClockOptions): HybridClock {
  const { replica, maxDriftMs, clock } = resolveOptions('createHybridClock', HybridClockOptions, options)
  if (options.last !== undefined) assertStamp(options.last)
  let last: HlcTimestamp = options.last ? { ...options.last, replica } : { wallMs: 0, logical: 0, replica }
  return {
    tick() {
      last = nextStamp(last, clock.now())
      return last
    },
    observe(remote) {
      assertStamp(remote)
      checkDrift(remote, { nowMs: clock.now(), maxDriftMs })
      if (isLater(remote, last)) last = { wallMs: remote.wallMs, logical: remote.logical, replica }
    },
    get last() {
      return last
    },
  }
}

/**
 * Returns the stamp that follows `last` at the wall-clock time `nowMs`.
 * @throws CONFIG_INVALID if the time exceeds 2^48 - 1 ms
 */
export function nextStamp(last: HlcTimestamp, nowMs: number): HlcTimestamp {
  assertStamp(last)
  checkArguments(
    'createHybridClock',
    Number.isFinite(nowMs) || `the time must be a number, got ${show(nowMs)}`,
  )
  const { replica } = last
  const wallMs = Math.floor(nowMs)
  if (wallMs > last.wallMs) return checkWallTime({ wallMs, logical: 0, replica })
  if (last.logical < LOGICAL_MAX) return { wallMs: last.wallMs, logical: last.logical + 1, replica }
  // After 65,536 events in one millisecond, continue in the next millisecond.
  return checkWallTime({ wallMs: last.wallMs + 1, logical: 0, replica })
}

/** Rejects a stamp from the far future, because all later stamps would have to exceed it. */
export function checkDrift(
  { wallMs, replica }: HlcTimestamp,
  { nowMs, maxDriftMs }: { readonly nowMs: number; readonly maxDriftMs: number },
): void {
  const aheadMs = wallMs - nowMs
  if (aheadMs > maxDriftMs) throw new HoldfastError('CLOCK_DRIFT', { replica, aheadMs, maxDriftMs })
}

function isLater(a: HlcTimestamp, b: HlcTimestamp): boolean {
  return a.wallMs > b.wallMs || (a.wallMs === b.wallMs && a.logical > b.logical)
}

function checkWallTime(stamp: HlcTimestamp): HlcTimestamp {
  if (!(stamp.wallMs <= WALL_MS_MAX))
    throw new HoldfastError('CONFIG_INVALID', {
      subject: 'createHybridClock',
      problems: ['the time exceeds the maximum of 2^48 - 1 ms'],
    })
  return stamp
}
