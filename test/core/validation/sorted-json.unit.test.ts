/** Hashes of inputs are stored, so their texts must stay those of release 0.1.0. */
import { createHash } from 'node:crypto'
import { expect, it } from 'vitest'
import { canonical } from '#support/history/canonical'
import { canonicalJson } from '../../../src/core/validation/json.ts'
import { encodeHashedValue, hashValue } from '../../../src/work/rows/value.ts'

/** The two orders differ for these keys: a space sorts before the closing quote, and an escape starts with a backslash. */
const AWKWARD = JSON.parse('{"a b":1,"a":2,"\\n":3,"A":4,"10":5,"9":6,"__proto__":7}')

it('sorts the keys of canonical JSON as RFC 8785 does', () => {
  expect(canonicalJson([AWKWARD, { b: -0, c: undefined }])).toBe(
    '[{"\\n":3,"10":5,"9":6,"A":4,"__proto__":7,"a":2,"a b":1},{"b":0}]',
  )
})

it.each([
  ['awkward keys', AWKWARD],
  ['no object', [1, '🍲', [null]]],
  [
    'tags',
    { at: new Date(0), n: 1n, gone: undefined, list: [undefined], text: '\0', $holdfast: new Map([[1, {}]]) },
  ],
  ['an error', { error: new Error('no') }],
  [
    'a long list of changing shapes',
    Array.from({ length: 3_000 }, (_, n) => ({ z: '🍲', [`k${n % 3}`]: { n }, a: n })),
  ],
])('hashes an input with %s like its stored text', (_, value) => {
  const { text, hash } = encodeHashedValue('input', value)
  const expected = createHash('sha1')
    .update(canonical(JSON.parse(text as string)))
    .digest('base64url')
    .slice(0, 16)
  expect([hash, hashValue(text)]).toEqual([expected, expected])
})
