import { describe, expect, it } from 'vitest'
import { decodeResult, encodeInput, encodeResult } from '../../../src/core/validation/codec.ts'

const encode = (value: unknown, maxBytes = 100_000) => encodeResult('result', value, maxBytes)
const roundTrip = (value: unknown) => decodeResult(encode(value))
const shared = { n: 1 }

describe('the codec of stored values', () => {
  it.each([[null], [0], ['é'], [{ a: [1, { b: null }], $date: 'x' }], [[shared, shared]]])(
    'stores %j as plain JSON',
    (value) => expect(encode(value)).toBe(JSON.stringify(value)),
  )

  it.each<[string, unknown]>([
    ['undefined', undefined],
    ['undefined in a list', [undefined, 1]],
    ['dates', { at: new Date(5), invalid: new Date(Number.NaN) }],
    ['a bigint', -(2n ** 70n)],
    ['bytes', [Buffer.from('abc').subarray(1), Uint8Array.of(1), Float32Array.of(0.5), new ArrayBuffer(2)]],
    ['numbers that are not finite', [Number.NaN, Number.NEGATIVE_INFINITY]],
    ['a Map and a Set', new Map([[new Date(1), new Set([1n])]])],
    ['NUL and an unpaired surrogate', { 'a\0': '\ud800' }],
    ['named properties of a list', Object.assign([1], { total: 2n })],
    [
      "an object that looks like one of the codec's type tags",
      { $holdfast: 'bigint', value: '1', in: { $holdfast: 'undefined' } },
    ],
    ['the key __proto__', [JSON.parse('{"__proto__":{"admin":true}}'), 1n]],
  ])('preserves %s through encoding and decoding', (_, value) => {
    expect(roundTrip(value)).toStrictEqual(value)
    expect(encode(roundTrip(value))).toBe(encode(value))
  })

  it('keeps the data of instances, and drops their methods', () => {
    class Row {
      at = new Date(1)
      price = { toJSON: () => '1.50' }
      save = () => {}
    }
    expect(roundTrip(new Row())).toStrictEqual({ at: new Date(1), price: '1.50' })
    expect(roundTrip(new TypeError('no'))).toStrictEqual({ name: 'TypeError', message: 'no' })
  })

  it('keeps cycles, and writes each object of a dense graph once', () => {
    const people = Array.from({ length: 30 }, (_, id) => ({
      id,
      at: new Date(id),
      knows: new Set<unknown>(),
    }))
    for (const person of people) for (const other of people) person.knows.add(other)
    const copy = roundTrip(people) as typeof people
    expect(copy.map((person) => person.id)).toEqual(people.map((person) => person.id))
    expect(copy.every((person) => copy.every((other) => person.knows.has(other)))).toBe(true)
  })

  it('decodes an object with an unknown type tag as a plain object', () => {
    const foreign = { $holdfast: 'Function', value: 'x' }
    expect(decodeResult(JSON.stringify(foreign))).toEqual(foreign)
  })

  it.each([[() => {}], [{ save() {} }], [[Symbol('s')]], [{ total: new URL('http://a') }]])(
    'rejects an input that would not survive encoding and decoding unchanged (%#)',
    (value) => {
      expect(() => encodeInput('input', value, 100)).toThrow(/cannot be stored|would change its type/)
    },
  )

  it('rejects a value above the limit without expanding it', () => {
    let doubled: unknown = 1
    for (let i = 0; i < 60; i++) doubled = [doubled, doubled]
    expect(() => encode(doubled)).toThrow(/more than 100000 bytes/)
    expect(() => encode('éé', 5)).toThrow(/6 bytes as JSON; the limit is 5/)
  })
})
