import { describe, expect, it } from 'vitest'
import { fulfilsIfMatch, parseIfMatch, toEtag } from '../../../src/concurrency/optimistic/etag.ts'
import { mergeFields } from '../../../src/concurrency/optimistic/merge.ts'

describe('mergeFields', () => {
  const base = { name: 'a', price: 1, tags: ['x'] }
  it.each(['__proto__', 'constructor', 'toString'])('treats %s as an ordinary column', (name) => {
    const mine = JSON.parse(`{ "${name}": { "price": 1 } }`)
    const changes = mergeFields({ base, mine, theirs: Object.create(null) })
    expect(Object.entries(changes)).toEqual([[name, { price: 1 }]])
    expect(Object.getPrototypeOf(changes)).toBe(Object.prototype)
  })
  it('compares a date or a bigint with its JSON form', () => {
    const theirs = { due: new Date(0), cents: 5n, paid: new Date(9) }
    const viaJson = { due: new Date(0).toJSON(), cents: '5', paid: new Date(1).toJSON() }
    const mine = { due: new Date(1_000), cents: 6n, paid: new Date(1) }
    expect(mergeFields({ base: viaJson, mine, theirs })).toEqual({ due: new Date(1_000), cents: 6n })
  })
  it('keeps changes to different columns', () => {
    const changes = mergeFields({ base, mine: { ...base, name: 'b' }, theirs: { ...base, price: 2 } })
    expect(changes).toEqual({ name: 'b' })
  })
  it('returns no changes if both sides made the same change', () => {
    expect(mergeFields({ base, mine: { price: 2 }, theirs: { ...base, price: 2 } })).toEqual({})
  })
  it('treats a column as unchanged if it is missing from `mine` or deeply equal to `base`', () => {
    expect(mergeFields({ base, mine: { tags: ['x'] }, theirs: { ...base, name: 'c' } })).toEqual({})
  })
  it('throws MERGE_CONFLICT with the names of all conflicting columns', () => {
    const theirs = { name: 'c', price: 3, tags: ['x'] }
    expect(() => mergeFields({ base, mine: { name: 'b', price: 2 }, theirs })).toThrow(
      expect.objectContaining({ code: 'MERGE_CONFLICT', details: { columns: ['name', 'price'] } }),
    )
  })
  it('lets onConflict resolve a conflict', () => {
    const sides = { base, mine: { price: 4 }, theirs: { ...base, price: 9 } }
    expect(mergeFields(sides, { onConflict: (_c, { mine }) => mine as number })).toEqual({ price: 4 })
    expect(mergeFields(sides, { onConflict: (_c, { theirs }) => theirs as number })).toEqual({})
  })
  it('setting to null is a change', () => {
    expect(mergeFields({ base, mine: { name: null }, theirs: base })).toEqual({ name: null })
  })
})

describe('entity tags', () => {
  it.each([
    [undefined, { kind: 'absent' }],
    ['  ', { kind: 'absent' }],
    ['*', { kind: 'any' }],
    ['"1"', { kind: 'tags', tags: [{ value: '1', weak: false }] }],
    ['W/"1"', { kind: 'tags', tags: [{ value: '1', weak: true }] }],
    [
      '"a,b" ,, W/"2","3" ',
      {
        kind: 'tags',
        tags: [
          { value: 'a,b', weak: false },
          { value: '2', weak: true },
          { value: '3', weak: false },
        ],
      },
    ],
    ['""', { kind: 'tags', tags: [{ value: '', weak: false }] }],
  ])('parses %j', (header, expected) => {
    expect(parseIfMatch(header)).toEqual(expected)
  })

  it.each([['1'], ['"1'], ['"1" "2"'], ['w/"1"'], ['"1", *'], ['*, "1"'], ['"a b"'], ['"1"x']])(
    'rejects %j',
    (header) => {
      expect(() => parseIfMatch(header)).toThrow(expect.objectContaining({ code: 'PAYLOAD_INVALID' }))
    },
  )

  it('matches the tag of a version, including large counters and timestamps', () => {
    for (const version of [1n, 2n ** 53n + 1n, '2024-05-06 07:08:09.123456+00']) {
      expect(fulfilsIfMatch(parseIfMatch(toEtag(version)), version)).toBe(true)
      expect(fulfilsIfMatch(parseIfMatch(`"other", ${toEtag(version)}`), version)).toBe(true)
      expect(fulfilsIfMatch(parseIfMatch(`W/${toEtag(version)}`), version)).toBe(true)
      expect(fulfilsIfMatch(parseIfMatch('"other"'), version)).toBe(false)
    }
  })

  it.each(['-gzip', '--gzip', ';gzip', '-br', '-zstd', '-deflate', '-gzip-br'])(
    'ignores the suffix %s if a proxy has appended it, but not if it belongs to the version',
    (suffix) => {
      for (const version of [42n, -1n, '2024-05-06 07:08:09-05', `a${suffix}`, 'a-'])
        expect(fulfilsIfMatch(parseIfMatch(`${toEtag(version).slice(0, -1)}${suffix}"`), version)).toBe(true)
      expect(fulfilsIfMatch(parseIfMatch(toEtag(`a${suffix}`)), 'a')).toBe(false)
    },
  )

  it('matches * only if the row exists, and always accepts an absent header', () => {
    expect(fulfilsIfMatch(parseIfMatch('*'), undefined)).toBe(false)
    expect(fulfilsIfMatch(parseIfMatch('*'), 1n)).toBe(true)
    expect(fulfilsIfMatch(parseIfMatch(undefined), undefined)).toBe(true)
  })
})

it.each(['2026-01-01 05:00:00.123456+05:30', '2025-12-31 15:30:00.123456-08'])(
  'returns the same tag for the instant %s in every time zone',
  (version) => {
    expect(toEtag(version)).toBe(toEtag('2025-12-31 23:30:00.123456+00'))
    expect(toEtag(version)).not.toBe(toEtag('2025-12-31 23:30:00.123457+00'))
  },
)
