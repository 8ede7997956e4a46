import { randomInt } from 'node:crypto'
import { HoldfastError } from '../core/errors/errors.ts'
import { SEQUENCE_MAX } from './layout.ts'

/** A counter that advances before its numbers are used. A crash can leave a gap, but never a duplicate. */
export interface SequenceSource {
  /** True if all machines use the same counters. A leased instance number requires this. */
  readonly shared: boolean
  /** @throws ID_IN_USE, ID_STATE_INVALID, or an error of the store */
  open(instance: number): Promise<OpenSequence>
}

export interface OpenSequence {
  /**
   * Durably reserves `count` consecutive numbers and returns the first. If the call fails, the counter may
   * have advanced anyway. The skipped numbers are then never used.
   * @throws ID_EXHAUSTED
   */
  reserve(count: number): Promise<number>
  close(): Promise<void>
}

export const RESERVE_MAX = 2 ** 32

/** A shared counter skips this many numbers if it may have lost reservations. That is 16,384 blocks of the default size. */
export const LOST_NUMBERS_MAX = 2 ** 26

/**
 * Returns the first number of a new counter that cannot go by a clock. It is above the numbers of counters that began at 0,
 * and below the position that the clock had in 2027 (store-counter.ts), so that a counter in a database can continue it.
 */
export function randomStart(): bigint {
  return BigInt(randomInt(2 ** 32, 10 ** 12))
}

/** @throws ID_EXHAUSTED if the block of `count` numbers that starts at `first` exceeds 2^48 - 1 */
export function checkFits(first: number | bigint, count: number): void {
  if (BigInt(first) + BigInt(count) - 1n > SEQUENCE_MAX)
    throw new HoldfastError('ID_EXHAUSTED', { first: Number(first), count })
}
