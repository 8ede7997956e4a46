import { describe, expect, it } from 'vitest'
import {
  gCounter,
  lastWriterWins,
  mergeable,
  multiValue,
  observedRemoveMap,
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

describe('the observed-remove map', () => {
  const map = observedRemoveMap(pnCounter)
  const count = (state: typeof map.empty, replica: string, by: number) =>
    map.update(state, replica, 'votes', (value, writer) => pnCounter.add(value, writer, by))
  const votes = (state: typeof map.empty) => {
    const value = map.get(state, 'votes')
    return value && pnCounter.total(value)
  }

  it('adds up concurrent increments', () => {
    const start = count(map.empty, 'a', 5)
    expect(votes(map.merge(count(start, 'a', 1), count(start, 'b', 2)))).toBe(8n)
  })

  it('removes a key, but keeps the complete value of a concurrent update', () => {
    const start = count(map.empty, 'a', 5)
    const removed = map.remove(start, 'a', 'votes')
    expect(map.keys(map.merge(removed, start))).toEqual([])
    expect(votes(map.merge(removed, count(start, 'b', 2)))).toBe(7n)
  })

  it('adds up a recreated counter and a concurrent update of the old one', () => {
    const start = count(map.empty, 'a', 5)
    const again = count(map.remove(start, 'a', 'votes'), 'a', 1)
    expect(votes(map.merge(again, count(start, 'b', 2)))).toBe(8n)
  })

  it('does not grow while two replicas take turns, or recreate a key', () => {
    let state = map.empty
    for (let i = 0; i < 500; i++)
      state = count(i === 100 ? map.remove(state, 'a', 'votes') : state, i % 2 ? 'a' : 'b', 1)
    expect([votes(state), map.get(state, 'votes')?.ups.size, state.entries.get('votes')?.length]).toEqual([
      400n,
      2,
      1,
    ])
  })

  it('refuses a value that is not derived from the current value', () => {
    const reset = () =>
      map.update(map.empty, 'a', 'votes', (_, writer) => pnCounter.add(pnCounter.empty, writer, 1))
    expect(reset).toThrow('must return its argument')
  })

  it('accepts the key __proto__', () => {
    const state = map.update(map.empty, 'a', '__proto__', (value) => pnCounter.add(value, 'a', 1))
    const copy = map.decode(JSON.parse(JSON.stringify(map.encode(state))))
    expect(map.keys(copy)).toEqual(['__proto__'])
  })

  it.each(['', 'a\0b', '\ud800', 'k'.repeat(1001), 7])('refuses the key %j', (key) => {
    expect(() => map.update(map.empty, 'a', key as string, (value) => value)).toThrow(
      expect.objectContaining({ code: 'PAYLOAD_INVALID' }),
    )
  })
})

describe('counters', () => {
  it('allow a total above 2^53, but not the count of a single replica', () => {
    const most = Number.MAX_SAFE_INTEGER
    const state = gCounter.increment(gCounter.increment(gCounter.empty, 'a', most), 'b', most)
    expect(gCounter.total(state)).toBe(2n * BigInt(most))
    expect(() => gCounter.increment(state, 'a')).toThrow(/would exceed 2\^53 - 1/)
  })

  it.each([0, -1, 1.5, Number.NaN, Number.POSITIVE_INFINITY, 2 ** 53])('refuse to grow by %d', (by) => {
    expect(() => gCounter.increment(gCounter.empty, 'a', by)).toThrow(/whole number/)
  })

  it.each([0, 0.5, Number.NaN, Number.NEGATIVE_INFINITY])('refuse to add %d', (by) => {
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

describe('decode refuses', () => {
  const register = multiValue<string>()
  const set = observedRemoveSet<string>()
  it.each([
    ['an array instead of an object', register, []],
    ['a missing field', register, { context: [] }],
    ['an unknown field', register, { context: [], alive: [], more: 1 }],
    ['a dot that is not in the context', register, { context: [['a', 1]], alive: [['a', 2, 'x']] }],
    ['a duplicate dot', register, { context: [['a', 1]], alive: [['a', 1, 'x'], ['a', 1, 'y']] }], // biome-ignore format: a row
    ['a duplicate key', set, { context: [['a', 1]], entries: [['"x"', [['a', 1, 'x']]], ['"x"', [['a', 1, 'x']]]] }], // biome-ignore format: a row
    ['a key without a dot', set, { context: [], entries: [['"x"', []]] }],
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

describe('a write refuses a value that cannot be stored', () => {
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
