import { randomBytes } from 'node:crypto'
import { feistel } from './feistel.ts'
import { checkId } from './layout.ts'
import { multiplicative } from './multiplicative.ts'
import type { Permutation } from './permutation.ts'

/** The highest bit of a sequence number. A counter needs more than a century to reach it. */
const UPPER_HALF = 1n << 47n

/** Returns a key for the column `permutation_key`. */
export function randomKey(): string {
  return `0x${(randomBytes(8).readBigUInt64BE() | 1n).toString(16).padStart(16, '0')}`
}

/**
 * The permutation of a counter that has a stored key.
 *
 * Release 0.1 ignores that key, and uses `multiplicative('public')`. The ids of two unrelated permutations could
 * collide, so this one only issues ids that the public one assigns to the upper half of the sequence numbers, which
 * that release never reaches. It swaps the halves, scrambles the upper one with `key`, and then applies the public
 * permutation. To stay within the upper half, it repeats the Feistel network until the result is there.
 * @see Black and Rogaway, "Ciphers with arbitrary finite domains" (2002), on cycle walking
 */
export function withStoredKey(key: bigint): Permutation {
  const [secret, published] = [feistel({ key }), multiplicative('public')]
  const halves = new Uint32Array(2)
  const highBit = Number(UPPER_HALF >> 32n)
  const [offsetLow, offsetHigh] = split(published.encode(0n))
  const [factorLow, factorHigh] = split(BigInt.asUintN(64, published.encode(1n) - published.encode(0n)))

  const fill: Permutation['fill'] = (out, at, count, firstHigh, firstLow) => {
    for (let i = 0; i < count; i++) {
      let low = (firstLow + i) >>> 0
      let high = ((firstHigh + Math.floor((firstLow + i) / 2 ** 32)) ^ highBit) >>> 0
      for (let isPending = (high & highBit) !== 0; isPending; isPending = (high & highBit) === 0) {
        secret.fill(halves, 0, 1, high, low)
        low = halves[0] as number
        high = halves[1] as number
      }
      // `published.encode` without a bigint. Each partial product is below 2^53, and so exact.
      const bottom = (low & 0xffff) * factorLow + offsetLow
      const middle = (low >>> 16) * factorLow + Math.floor(bottom / 2 ** 16)
      out[at + 2 * i] = Math.imul(low, factorLow) + offsetLow
      out[at + 2 * i + 1] =
        Math.floor(middle / 2 ** 16) + Math.imul(high, factorLow) + Math.imul(low, factorHigh) + offsetHigh
    }
  }
  return {
    name: 'stored',
    fill,
    encode(raw) {
      checkId('raw', raw)
      let value = raw ^ UPPER_HALF
      if (value & UPPER_HALF)
        do value = secret.encode(value)
        while (!(value & UPPER_HALF))
      return published.encode(value)
    },
    decode(id) {
      let value = published.decode(id)
      if (value & UPPER_HALF)
        do value = secret.decode(value)
        while (!(value & UPPER_HALF))
      return value ^ UPPER_HALF
    },
  }
}

/** Decodes an id of a counter without a key. Returns undefined if the id needs a stored key. */
export function decodeWithoutKey(id: bigint): bigint | undefined {
  const raw = multiplicative('public').decode(id)
  return raw & UPPER_HALF ? undefined : raw
}

function split(value: bigint): [low: number, high: number] {
  return [Number(value & 0xffffffffn), Number(value >> 32n)]
}
