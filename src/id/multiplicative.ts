import * as v from 'valibot'
import { checkArguments } from '../core/validation/arguments.ts'
import { resolveOptions } from '../core/validation/option-schemas.ts'
import { checkId, ID_MAX, permutationKey } from './layout.ts'
import type { Permutation } from './permutation.ts'

const MultiplicativeKeys = v.object({
  /** An odd number from 1 to 2^64 - 1. */
  multiplier: v.pipe(
    permutationKey,
    v.check((key) => key % 2n === 1n, 'must be odd, because an even multiplier produces duplicate ids'),
  ),
  /** The number that is added after the multiplication, from 0 to 2^64 - 1. */
  offset: permutationKey,
})
export type MultiplicativeKeys = v.InferInput<typeof MultiplicativeKeys>

const PUBLIC: MultiplicativeKeys = { multiplier: 0x9e3779b185ebca87n, offset: 0x6a09e667f3bcc909n }

/**
 * `id = multiplier * raw + offset` modulo 2^64. The fastest and weakest permutation: the difference of two
 * consecutive ids reveals the multiplier.
 *
 * With `'public'`, it uses the constants of Python's permid64, so anyone can decode the ids.
 *
 * Avoid it if you shard by `id % n`. It does not mix the high bits into the low ones, so the first ids of all
 * generators would land on the same shard.
 *
 * @throws CONFIG_INVALID for an even multiplier, which has no inverse, and for keys out of range
 * @example
 * ```ts
 * const permutation = multiplicative({ multiplier: 0xd1342543de82ef95n, offset: 17n })
 * ```
 */
export function multiplicative(keys: MultiplicativeKeys | 'public'): Permutation {
  checkArguments(
    'multiplicative',
    keys !== undefined || "pass { multiplier, offset }, or 'public' if anyone may decode your ids",
  )
  const given = keys === 'public' ? PUBLIC : keys
  const { multiplier, offset } = resolveOptions('multiplicative', MultiplicativeKeys, given)
  const inverse = inverseOf(multiplier)
  const stepLow = Number(multiplier & 0xffffffffn)
  const stepHigh = Number(multiplier >> 32n)
  const encode = (raw: bigint): bigint => (multiplier * raw + offset) & ID_MAX
  return {
    name: 'multiplicative',
    encode(raw) {
      checkId('raw', raw)
      return encode(raw)
    },
    decode(id) {
      checkId('id', id)
      return (inverse * (id - offset)) & ID_MAX
    },
    fill(out, at, count, high, low) {
      const first = encode((BigInt(high) << 32n) | BigInt(low))
      // Each id is the previous id plus the multiplier. The loop adds the two 32-bit halves separately.
      let idLow = Number(first & 0xffffffffn)
      let idHigh = Number(first >> 32n)
      for (let i = at, end = at + 2 * count; i < end; i += 2) {
        out[i] = idLow
        out[i + 1] = idHigh
        const sum = idLow + stepLow
        idLow = sum >>> 0
        idHigh = (idHigh + stepHigh + (sum > 0xffffffff ? 1 : 0)) >>> 0
      }
    },
  }
}

/**
 * Returns the inverse modulo 2^64 by Newton's iteration. The start value has 5 correct bits, and each round
 * doubles that number.
 * @see Hacker's Delight, 10-16
 */
function inverseOf(odd: bigint): bigint {
  let inverse = (3n * odd) ^ 2n
  for (let i = 0; i < 4; i++) inverse = (inverse * (2n - odd * inverse)) & ID_MAX
  return inverse
}
