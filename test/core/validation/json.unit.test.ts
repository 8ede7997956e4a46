import { describe, expect, it } from 'vitest'
import { encodeJson } from '../../../src/core/validation/json.ts'

const encode = (value: unknown): string => encodeJson('payload', value, 1_000)

describe('encodeJson', () => {
  it.each([
    ['a date', { due: new Date(0) }, '{"due":"1970-01-01T00:00:00.000Z"}'],
    ['an undefined member', { a: 1, b: undefined }, '{"a":1}'],
    ['an object with toJSON and private symbols', { toJSON: () => '12.50', [Symbol('scale')]: 2 }, '"12.50"'],
    ['-0', [-0], '[0]'],
  ])('encodes %s', (_, value, text) => {
    expect(encode(value)).toBe(text)
  })

  const circular: Record<string, unknown> = {}
  circular.self = circular
  it.each([
    ['an invalid date', { due: new Date(Number.NaN) }, '$.due'],
    ['a property with a symbol key', { a: { [Symbol('b')]: 1 } }, '$.a'],
    ['a named property of an array', { rows: Object.assign([1], { total: 1 }) }, '$.rows'],
    ['undefined in an array', [1, undefined], '$[1]'],
    ['a bigint', { id: 1n }, '$.id'],
    ['NaN', Number.NaN, '$'],
    ['a Map', { a: new Map() }, '$.a'],
    ['a circular reference', circular, '$.self'],
    ['half of a surrogate pair', '\ud800', '$'],
    ['a value over the size limit', 'x'.repeat(1_000), '$'],
  ])('rejects %s with its path', (_, value, path) => {
    expect(() => encode(value)).toThrow(
      expect.objectContaining({
        code: 'PAYLOAD_INVALID',
        details: expect.objectContaining({ issues: [expect.objectContaining({ path })] }),
      }),
    )
  })
})
