/**
 * A bijection of the unsigned 64-bit integers.
 *
 * A permutation hides the number of issued ids from a casual observer. It is not encryption: an attacker can
 * reverse it with the keys, with a few pairs of id and sequence number, or with enough ids of one generator.
 * Never use an id as the only access control for a resource.
 */
export interface Permutation {
  readonly name: string
  /** `encode` and `decode` accept and return 0 to 2^64 - 1. @throws CONFIG_INVALID for other values */
  encode(raw: bigint): bigint
  decode(id: bigint): bigint
  /**
   * Encodes `count` consecutive values without allocating a bigint for each. The first value is
   * `high * 2^32 + low`. Writes the ids to `out` from index `at`, as pairs of low half and high half.
   */
  fill(out: Uint32Array, at: number, count: number, high: number, low: number): void
}
