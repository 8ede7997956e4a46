/**
 * A bijection of the unsigned 64-bit integers.
 *
 * A permutation hides the number of issued ids from a casual observer. It is not encryption: an attacker can
 * reverse it with the keys, with a few pairs of id and sequence number, or with enough ids of one generator.
 * Never use an id as the only access control for a resource.
 */
export interface Permutation {
  readonly name: string
  /** True if the permutation uses the public default keys and the caller did not pass `'public'`. */
  readonly warnPublicKeys: boolean
  /** `encode` and `decode` accept and return 0 to 2^64 - 1. @throws CONFIG_INVALID for other values */
  encode(raw: bigint): bigint
  decode(id: bigint): bigint
  /**
   * Encodes `count` consecutive raw values, starting with `high * 2^32 + low`, and writes the ids to `out`
   * from index `at`. Each id is written as two 32-bit halves, low half first, which avoids a bigint per id.
   */
  fill(out: Uint32Array, at: number, count: number, high: number, low: number): void
}
