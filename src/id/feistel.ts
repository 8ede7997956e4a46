import * as v from 'valibot'
import { checkArguments } from '../core/validation/arguments.ts'
import { count, resolveOptions } from '../core/validation/option-schemas.ts'
import { checkId, ID_MAX, permutationKey } from './layout.ts'
import type { Permutation } from './permutation.ts'

const FeistelKeys = v.object({
  /** The secret key, from 1 to 2^64 - 1. */
  key: v.pipe(
    permutationKey,
    v.check((key) => key !== 0n, 'must not be 0: every round key would be 0'),
  ),
  /** The number of Feistel rounds, from 2 to 32. Default 6. */
  rounds: v.optional(count(2, 32), 6),
})
export type FeistelKeys = v.InferInput<typeof FeistelKeys>

const PUBLIC: FeistelKeys = { key: 0xdeadbeefcafebaben }

/**
 * A Feistel network over two halves of 32 bits: consecutive ids look unrelated. This is not encryption,
 * because the round function is designed for speed and its security has not been analyzed.
 *
 * With `'public'`, it uses the key of Python's permid64, so anyone can decode the ids.
 *
 * Never change the key or the number of rounds, because new ids could then equal old ones.
 *
 * @throws CONFIG_INVALID for keys out of range
 * @see Luby and Rackoff, "How to construct pseudorandom permutations from pseudorandom functions" (1988)
 * @example
 * ```ts
 * const ids = createIdGenerator(hf, { permutation: feistel({ key: secretKey }) })
 * ```
 */
export function feistel(keys: FeistelKeys | 'public'): Permutation {
  checkArguments('feistel', keys !== undefined || "pass { key }, or 'public' if anyone may decode your ids")
  const given = keys === 'public' ? PUBLIC : keys
  const { key, rounds } = resolveOptions('feistel', FeistelKeys, given)
  const roundKeys = roundKeysOf(key, rounds)
  const last = rounds - 1
  const one = new Uint32Array(2)
  const asBigint = (high: number, low: number): bigint => (BigInt(high >>> 0) << 32n) | BigInt(low >>> 0)

  /** `encode` uses this loop too, so that it always produces the same ids as `fill`. */
  const fill = (out: Uint32Array, at: number, count: number, high: number, low: number): void => {
    let rawHigh = high | 0
    let rawLow = low | 0
    for (let i = at, end = at + 2 * count; i < end; i += 2) {
      let left = rawHigh
      let right = rawLow
      for (let round = 0; round <= last; round++) {
        const mixed = left ^ mix(right, roundKeys[round] as number)
        left = right
        right = mixed
      }
      out[i] = right
      out[i + 1] = left
      rawLow = (rawLow + 1) | 0
      if (rawLow === 0) rawHigh = (rawHigh + 1) | 0
    }
  }
  return {
    name: 'feistel',
    encode(raw) {
      checkId('raw', raw)
      fill(one, 0, 1, Number(raw >> 32n), Number(raw & 0xffffffffn))
      return asBigint(one[1] as number, one[0] as number)
    },
    decode(id) {
      checkId('id', id)
      let left = Number(id >> 32n) | 0
      let right = Number(id & 0xffffffffn) | 0
      for (let round = last; round >= 0; round--) {
        const mixed = right ^ mix(left, roundKeys[round] as number)
        right = left
        left = mixed
      }
      return asBigint(left, right)
    },
    fill,
  }
}

/** The round function, modulo 2^32. Unlike `*`, `Math.imul` does not round large products. */
function mix(half: number, roundKey: number): number {
  let x = Math.imul(half ^ roundKey, 0x9e3779b1)
  x ^= x >>> 16
  x = (x << 5) | (x >>> 27)
  x = Math.imul(x, 0x85ebca6b)
  return x ^ (x >>> 13)
}

/**
 * Derives the round keys from the low 32 bits of successive xorshift64* values.
 * @see Vigna, An experimental exploration of Marsaglia's xorshift generators, scrambled
 */
function roundKeysOf(key: bigint, rounds: number): Int32Array {
  const keys = new Int32Array(rounds)
  let state = key
  for (let round = 0; round < rounds; round++) {
    state ^= state >> 12n
    state ^= (state << 25n) & ID_MAX
    state ^= state >> 27n
    state = (state * 0x2545f4914f6cdd1dn) & ID_MAX
    keys[round] = Number(state & 0xffffffffn) | 0
  }
  return keys
}
