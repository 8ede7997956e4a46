import { readFileSync } from 'node:fs'
import { describe, expect, it } from 'vitest'
import { fc } from '#support/random/fast-check'
import { createIdGenerator } from '../../src/api/ids.ts'
import { feistel } from '../../src/id/feistel.ts'
import { composeRaw, splitRaw } from '../../src/id/layout.ts'
import { memoryCounter } from '../../src/id/memory-counter.ts'
import { multiplicative } from '../../src/id/multiplicative.ts'
import type { Permutation } from '../../src/id/permutation.ts'
import { withStoredKey } from '../../src/id/stored-key.ts'
import { base62, crockford32 } from '../../src/id/text.ts'

const uint64 = fc.bigInt({ min: 0n, max: 2n ** 64n - 1n })
const odd = uint64.map((n) => n | 1n)
const permutations: [string, Permutation][] = [
  ['multiplicative, public keys', multiplicative('public')],
  ['multiplicative, own keys', multiplicative({ multiplier: 0xd1342543de82ef95n, offset: 3n })],
  ['multiplicative by 1', multiplicative({ multiplier: 1n, offset: 0n })],
  ['feistel, public key', feistel('public')],
  ['feistel, own key, 9 rounds', feistel({ key: 12345n, rounds: 9 })],
]

// Reference implementations that use only bigints.
const M32 = 2n ** 32n - 1n
const M64 = 2n ** 64n - 1n
function feistelByDefinition(raw: bigint): bigint {
  let state = 0xdeadbeefcafebaben
  let [left, right] = [raw >> 32n, raw & M32]
  for (let round = 0; round < 6; round++) {
    state ^= state >> 12n
    state = (state ^ (state << 25n)) & M64
    state ^= state >> 27n
    state = (state * 0x2545f4914f6cdd1dn) & M64
    let x = (right ^ (state & M32)) & M32
    x = (x * 0x9e3779b1n) & M32
    x ^= x >> 16n
    x = ((x << 5n) | (x >> 27n)) & M32
    x = (x * 0x85ebca6bn) & M32
    x ^= x >> 13n
    ;[left, right] = [right, left ^ x]
  }
  return (left << 32n) | right
}
const multiplicativeByDefinition = (raw: bigint): bigint =>
  (0x9e3779b185ebca87n * raw + 0x6a09e667f3bcc909n) & M64

describe('permutations', () => {
  it('return the expected ids for known inputs', () => {
    expect(multiplicative('public').encode(0n)).toBe(0x6a09e667f3bcc909n)
    expect(multiplicative('public').encode(1n)).toBe((0x6a09e667f3bcc909n + 0x9e3779b185ebca87n) & M64)
    for (const raw of [0n, 1n, 1n << 48n, (42n << 48n) | 4096n, M64]) {
      expect(feistel('public').encode(raw)).toBe(feistelByDefinition(raw))
    }
  })

  it('match the reference implementations for random inputs', async () => {
    await fc.assert(
      fc.property(uint64, (raw) => {
        expect(feistel('public').encode(raw)).toBe(feistelByDefinition(raw))
        expect(multiplicative('public').encode(raw)).toBe(multiplicativeByDefinition(raw))
      }),
    )
  })

  it.each(permutations)('%s: decode undoes encode', async (_name, permutation) => {
    await fc.assert(
      fc.property(uint64, (raw) => {
        expect(permutation.decode(permutation.encode(raw))).toBe(raw)
        expect(permutation.encode(permutation.decode(raw))).toBe(raw)
      }),
    )
  })

  it('are reversible for every odd multiplier', async () => {
    await fc.assert(
      fc.property(odd, uint64, uint64, (multiplier, offset, raw) => {
        const permutation = multiplicative({ multiplier, offset })
        expect(permutation.decode(permutation.encode(raw))).toBe(raw)
      }),
    )
  })

  it.each(permutations)(
    '%s: fill() and encode() agree, even when the low 32 bits overflow',
    (_name, permutation) => {
      for (const first of [0n, 2n ** 32n - 3n, (7n << 48n) | (2n ** 32n - 2n), 2n ** 64n - 6n]) {
        const out = new Uint32Array(12)
        permutation.fill(out, 2, 5, Number(first >> 32n), Number(first & M32))
        const ids = Array.from(
          { length: 5 },
          (_, i) => (BigInt(out[2 * i + 3] ?? 0) << 32n) | BigInt(out[2 * i + 2] ?? 0),
        )
        expect(ids).toEqual(Array.from({ length: 5 }, (_, i) => permutation.encode(first + BigInt(i))))
        expect([out[0], out[1]]).toEqual([0, 0])
      }
    },
  )

  it('reject values that are out of range instead of truncating them', () => {
    for (const bad of [-1n, 2n ** 64n, 1 as unknown as bigint]) {
      for (const [, permutation] of permutations) {
        expect(() => permutation.encode(bad)).toThrow(expect.objectContaining({ code: 'CONFIG_INVALID' }))
        expect(() => permutation.decode(bad)).toThrow(expect.objectContaining({ code: 'CONFIG_INVALID' }))
      }
    }
    for (const parts of [
      { instance: -1, sequence: 0n },
      { instance: 65_536, sequence: 0n },
      { instance: 1.5, sequence: 0n },
      { instance: 0, sequence: -1n },
      { instance: 0, sequence: 2n ** 48n },
    ])
      expect(() => composeRaw(parts)).toThrow(expect.objectContaining({ code: 'CONFIG_INVALID' }))
    expect(splitRaw(M64)).toEqual({ instance: 65_535, sequence: 2n ** 48n - 1n })
    expect(() => multiplicative({ multiplier: 2n, offset: 0n })).toThrow(/odd/)
    expect(() => feistel({ key: 0n })).toThrow(/key must not be 0/)
    expect(() => feistel({ key: 1n, rounds: 1 })).toThrow(/rounds/)
  })
})

it.each([0n, 2n ** 32n - 50n, 2n ** 47n - 50n, 2n ** 64n - 100n])(
  'fills, encodes and decodes the same ids with a stored key, from %s',
  (first) => {
    const permutation = withStoredKey(0x1234abcdn)
    const halves = new Uint32Array(200)
    permutation.fill(halves, 0, 100, Number(first >> 32n), Number(first & 0xffffffffn))
    const raws = Array.from({ length: 100 }, (_, i) => first + BigInt(i))
    const ids = [...new BigUint64Array(halves.buffer)]
    expect(ids).toEqual(raws.map(permutation.encode))
    expect(ids.map(permutation.decode)).toEqual(raws)
  },
)

describe('a generator', () => {
  it('returns unique ids if next, tryNext and fill are mixed', async () => {
    const ids = createIdGenerator(memoryCounter(), {
      instance: 42,
      permutation: feistel('public'),
      blockSize: 100,
    })
    const seen: bigint[] = []
    for (let i = 0; i < 700; i++) seen.push(await ids.next())
    const batch = new BigUint64Array(1000)
    await ids.fill(batch)
    seen.push(...batch)
    while (seen.length < 2300) seen.push(ids.tryNext() ?? (await ids.next()))
    const parts = seen.map((id) => ids.decode(id))
    expect(new Set(parts.map((p) => p.instance))).toEqual(new Set([42]))
    // `next` may return precomputed ids that are older than the batch, so the order is not checked.
    expect(new Set(seen).size).toBe(2300)
    expect(seen.every((id) => ids.encode(ids.decode(id)) === id)).toBe(true)
    expect(ids.encode({ instance: 42, sequence: 0n })).toBe(seen[0])
    await ids.close()
    expect(() => ids.tryNext()).toThrow(expect.objectContaining({ code: 'IDS_STOPPED' }))
    await expect(ids.fill(batch)).rejects.toMatchObject({ code: 'IDS_STOPPED' })
  })

  it('rejects invalid options', () => {
    expect(() =>
      createIdGenerator(memoryCounter(), {
        instance: 70_000,
        blockSize: 0,
        permutation: feistel('public'),
      }),
    ).toThrow(/instance.*blockSize/)
    expect(() => createIdGenerator(memoryCounter(), { instance: { leased: {} } })).toThrow(
      /needs its own instance number/,
    )
  })
})

interface KnownAnswers {
  readonly ids: readonly ({ readonly instance: number } & Record<
    | 'sequence'
    | 'multiplicative'
    | 'base62'
    | 'crockford32'
    | 'feistel'
    | 'feistelBase62'
    | 'feistelCrockford32',
    string
  >)[]
  readonly codec: readonly Record<'value' | 'base62' | 'crockford32', string>[]
}

describe('compatibility with permid64', () => {
  it('matches the known answers', () => {
    const { ids, codec }: KnownAnswers = JSON.parse(
      readFileSync(new URL('permid64.json', import.meta.url), 'utf8'),
    )
    for (const v of ids) {
      const raw = composeRaw({ instance: v.instance, sequence: BigInt(v.sequence) })
      const m = multiplicative('public').encode(raw)
      const f = feistel('public').encode(raw)
      expect([m, f]).toEqual([BigInt(v.multiplicative), BigInt(v.feistel)])
      expect([base62.encode(m), crockford32.encode(m)]).toEqual([v.base62, v.crockford32])
      expect([base62.encode(f), crockford32.encode(f)]).toEqual([v.feistelBase62, v.feistelCrockford32])
      expect(base62.decode(v.base62)).toBe(m)
      expect(crockford32.decode(v.feistelCrockford32)).toBe(f)
    }
    for (const v of codec) {
      expect([base62.encode(BigInt(v.value)), crockford32.encode(BigInt(v.value))]).toEqual([
        v.base62,
        v.crockford32,
      ])
    }
    expect(ids.length).toBeGreaterThan(0)
  })
})
