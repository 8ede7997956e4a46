import { describe, expect, it } from 'vitest'
import {
  gCounter,
  lastWriterWins,
  mergeable,
  multiValue,
  observedRemoveSet,
  pnCounter,
  sameState,
} from '../../../src/replication/crdt/index.ts'

const bytes = (json: unknown) => Buffer.byteLength(JSON.stringify(json))

describe('the multi-value register', () => {
  const register = multiValue<string>()

  it('keeps two concurrent writes until a later write replaces both', () => {
    const start = register.write(register.empty, 'a', 'draft')
    const left = register.write(start, 'a', 'left')
    const right = register.write(start, 'b', 'right')
    const both = register.merge(left, right)
    expect(register.values(both)).toEqual(['left', 'right'])
    expect(register.values(register.write(both, 'c', 'settled'))).toEqual(['settled'])
    expect(register.values(register.merge(register.write(both, 'c', 'settled'), right))).toEqual(['settled'])
  })

  it('keeps two concurrent writes from one replica', () => {
    const start = register.write(register.empty, 'a', 'draft')
    const mine = register.write(start, 'a', 'mine', start.context)
    const theirs = register.write(mine, 'a', 'theirs', start.context)
    expect(register.values(theirs)).toEqual(['mine', 'theirs'])
  })

  it('keeps a write that is concurrent with a removal', () => {
    const start = register.write(register.empty, 'a', 'draft')
    const merged = register.merge(register.clear(start, 'a'), register.write(start, 'b', 'kept'))
    expect(register.values(merged)).toEqual(['kept'])
    expect(register.values(register.merge(register.clear(start, 'a'), start))).toEqual([])
  })

  it('cannot be changed through the object that was written', () => {
    const given = { items: ['one'] }
    const written = multiValue<typeof given>().write(multiValue<typeof given>().empty, 'a', given)
    given.items.push('two')
    expect(written.alive[0]?.value).toEqual({ items: ['one'] })
  })
})

describe('the observed-remove set', () => {
  const set = observedRemoveSet<unknown>()

  it('keeps an addition that is concurrent with a removal', () => {
    const start = set.add(set.empty, 'a', 'milk')
    const merged = set.merge(set.remove(start, 'a', 'milk'), set.add(start, 'b', 'milk'))
    expect(set.elements(merged)).toEqual(['milk'])
  })

  it('finds an object regardless of the order of its properties', () => {
    const state = set.add(set.empty, 'a', { dish: 1, size: 'L' })
    expect(set.has(state, { size: 'L', dish: 1 })).toBe(true)
    expect(set.elements(set.remove(state, 'a', { size: 'L', dish: 1 }))).toEqual([])
  })

  it('uses no space for removed elements', () => {
    let state = set.empty
    for (let i = 0; i < 2000; i++) {
      state = set.add(state, `replica ${i % 4}`, `element ${i}`)
      state = set.remove(state, `replica ${(i + 1) % 4}`, `element ${i}`)
    }
    expect(set.encode(state)).toEqual({
      context: [0, 1, 2, 3].map((i) => [`replica ${i}`, 1000]),
      entries: [],
    })
  })
})

describe('counters', () => {
  it('allow the total to exceed 2^53, but throw if the count of a single replica would', () => {
    const most = Number.MAX_SAFE_INTEGER
    const state = gCounter.increment(gCounter.increment(gCounter.empty, 'a', most), 'b', most)
    expect(gCounter.total(state)).toBe(2n * BigInt(most))
    expect(() => gCounter.increment(state, 'a')).toThrow(/would exceed 2\^53 - 1/)
  })

  it.each([0, -1, 1.5, Number.NaN, Number.POSITIVE_INFINITY, 2 ** 53])('reject an increment of %d', (by) => {
    expect(() => gCounter.increment(gCounter.empty, 'a', by)).toThrow(/whole number/)
  })

  it.each([0, 0.5, Number.NaN, Number.NEGATIVE_INFINITY])('reject an addition of %d', (by) => {
    expect(() => pnCounter.add(pnCounter.empty, 'a', by)).toThrow(/whole number/)
  })
})

describe('the size of a multi-value register', () => {
  const replicas = Array.from({ length: 64 }, (_, i) => `r${String(i).padStart(2, '0')}`)

  it('is one value and one count per replica after sequential writes', () => {
    const register = multiValue<string>()
    const state = replicas.reduce((s, replica) => register.write(s, replica, 'value'), register.empty)
    expect([state.alive.length, state.context.size]).toEqual([1, 64])
    expect(bytes(register.encode(state))).toBeLessThan(64 * 12 + 100)
  })

  it('grows by one sibling for each write with an empty context', () => {
    const register = multiValue<string>()
    let state = register.empty
    for (let i = 0; i < 10; i++) state = register.write(state, 'a', `${i}`, new Map())
    expect(state.alive).toHaveLength(10)
  })
})

describe('decode rejects', () => {
  const register = multiValue<string>()
  const set = observedRemoveSet<string>()
  it.each([
    ['an array instead of an object', register, []],
    ['a missing field', register, { context: [] }],
    ['an unknown field', register, { context: [], alive: [], more: 1 }],
    [
      'a write id (dot) that is not in the causal context',
      register,
      { context: [['a', 1]], alive: [['a', 2, 'x']] },
    ],
    ["a duplicate write id (dot)", register, { context: [['a', 1]], alive: [['a', 1, 'x'], ['a', 1, 'y']] }], // biome-ignore format: a row
    ['a duplicate key', set, { context: [['a', 1]], entries: [['"x"', [['a', 1, 'x']]], ['"x"', [['a', 1, 'x']]]] }], // biome-ignore format: a row
    ['a key without a write id (dot)', set, { context: [], entries: [['"x"', []]] }],
    ['an element with a wrong key', set, { context: [['a', 1]], entries: [['"x"', [['a', 1, 'y']]]] }],
    ['a count of 0', gCounter, [['a', 0]]],
    ['a counter without its decrements', pnCounter, { ups: [] }],
    ['a malformed stamp', lastWriterWins(), { stamp: 'now', value: 1 }],
  ])('%s', (_, kind, json) => {
    expect(() => (kind as typeof register).decode(json)).toThrow(
      expect.objectContaining({ code: 'PAYLOAD_INVALID' }),
    )
  })
})

describe('a write rejects a value that cannot be stored', () => {
  const cyclic: Record<string, unknown> = {}
  cyclic.self = cyclic
  it.each([1n, undefined, Number.NaN, new Map(), cyclic, 'a\0b', 'x'.repeat(1_048_577)])('%#', (value) => {
    expect(() => multiValue<unknown>().write(multiValue<unknown>().empty, 'a', value)).toThrow(
      expect.objectContaining({ code: 'PAYLOAD_INVALID', outcome: 'not-applied' }),
    )
  })
})

describe('a custom Mergeable', () => {
  it('reports all invalid options', () => {
    expect(() => mergeable({ kind: 'Bad Name', merge: 7, join: 1 } as never)).toThrow(
      /unknown option "join".*kind must be.*empty is missing.*merge must be a function/,
    )
  })

  it('encodes and decodes states unchanged by default', () => {
    const largest = mergeable<number>({ kind: 'largest', empty: 0, merge: Math.max })
    expect(sameState(largest, largest.merge(1, 2), largest.decode(largest.encode(2)))).toBe(true)
  })
})
