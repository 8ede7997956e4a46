import { describe, expect, it } from 'vitest'
import { fc } from '#support/random/fast-check'
import { covers, decodeContext, encodeContext, isAhead } from '../../../src/replication/replica/context.ts'
import { readRecord } from '../../../src/replication/replica/policy.ts'
import { type RecordState, recordState, writeRecord } from '../../../src/replication/replica/record-state.ts'

const RECORD = { collection: 'c', key: 'k' }
const REPLICAS = ['a', 'b', 'c'] as const

type Step =
  | { readonly kind: 'write'; readonly at: number; readonly deletes: boolean; readonly nowMs: number }
  | { readonly kind: 'send'; readonly from: number; readonly to: number }

const steps = fc.array(
  fc.oneof(
    fc.record({
      kind: fc.constant('write' as const),
      at: fc.nat(2),
      deletes: fc.boolean(),
      nowMs: fc.nat(3), // few distinct times, so that stamps tie
    }),
    fc.record({ kind: fc.constant('send' as const), from: fc.nat(2), to: fc.nat(2) }),
  ),
  { maxLength: 30 },
)

/** Runs the steps and returns the three copies of the record. */
function play(all: readonly Step[]): RecordState[] {
  const copies: RecordState[] = REPLICAS.map(() => recordState.empty)
  all.forEach((step, i) => {
    if (step.kind === 'send') {
      copies[step.to] = recordState.merge(copies[step.to] as RecordState, copies[step.from] as RecordState)
      return
    }
    copies[step.at] = writeRecord(copies[step.at] as RecordState, {
      replica: REPLICAS[step.at] as string,
      nowMs: step.nowMs,
      value: step.deletes ? undefined : { json: `w${i}` },
      countFloor: 0,
    })
  })
  return copies
}

const POLICIES = {
  'last-writer-wins': 'last-writer-wins',
  'multi-value': 'multi-value',
  // The result depends on the order of the versions.
  own: (versions: readonly { value: unknown }[]) => versions.map(({ value }) => value).join('>'),
} as const

describe('a record', () => {
  it.each(Object.entries(POLICIES))(
    'has one value for every merge order, with policy %s',
    async (_, policy) => {
      await fc.assert(
        fc.property(steps, fc.shuffledSubarray([0, 1, 2], { minLength: 3 }), (all, order) => {
          const copies = play(all)
          const meet = (indices: readonly number[]) =>
            indices.map((i) => copies[i] as RecordState).reduce((a, b) => recordState.merge(a, b))
          expect(readRecord(meet(order), policy as never)).toEqual(
            readRecord(meet([0, 1, 2]), policy as never),
          )
        }),
      )
    },
  )

  it('stamps a write later than the writes that it has seen, even with wrong clocks', async () => {
    await fc.assert(
      fc.property(steps, fc.nat(3), (all, nowMs) => {
        const state = play(all).reduce((a, b) => recordState.merge(a, b))
        const after = writeRecord(state, { replica: 'a', nowMs, value: { json: 'last' }, countFloor: 0 })
        expect(after.alive).toHaveLength(1)
        const instant = (at: string | undefined) => (at ?? '').slice(0, 17)
        for (const { value } of state.alive)
          expect(instant(after.alive[0]?.value.at) > instant(value.at)).toBe(true)
      }),
    )
  })

  it('has the same versions on any two replicas whose causal contexts are equal', async () => {
    await fc.assert(
      fc.property(steps, (all) => {
        const texts = new Map<string, string>()
        for (const copy of play(all)) {
          const { context, alive } = recordState.encode(copy) as { context: unknown; alive: unknown }
          const before = texts.get(JSON.stringify(context))
          if (before !== undefined) expect(JSON.stringify(alive)).toBe(before)
          texts.set(JSON.stringify(context), JSON.stringify(alive))
        }
      }),
    )
  })

  it('has at most one version per member', async () => {
    await fc.assert(
      fc.property(steps, (all) => play(all).every(({ alive }) => alive.length <= REPLICAS.length)),
    )
  })

  it('numbers a new write higher than any write that has been pruned', () => {
    const state = writeRecord(recordState.empty, {
      replica: 'a',
      nowMs: 1,
      value: { json: 1 },
      countFloor: 41,
    })
    expect(state.alive).toMatchObject([{ replica: 'a', count: 42 }])
  })
})

describe('a causal context', () => {
  it('survives encoding, and is valid only for its own record', async () => {
    const vector = new Map([
      ['a', 2],
      ['ü"\u2028', 9_007_199_254_740_991],
    ])
    const context = { past: vector, own: { replica: 'a', count: 5 } }
    const text = encodeContext(RECORD, context)
    expect(text).toMatch(/^[\w.-]+$/)
    expect(decodeContext(RECORD, text)).toEqual(context)
    expect(() => decodeContext({ ...RECORD, key: 'other' }, text)).toThrow(/another record/)
    await fc.assert(
      fc.property(fc.string(), (made) => {
        expect(() => decodeContext(RECORD, made)).toThrow(
          expect.objectContaining({ code: 'PAYLOAD_INVALID' }),
        )
      }),
    )
  })

  it.each([
    [{ a: 2 }, { a: 2 }, {}, 'covers'],
    [{ a: 1 }, { a: 2 }, {}, 'stale'],
    [{ a: 3 }, { a: 2 }, {}, 'ahead'],
    [{ a: 1, b: 1 }, { a: 2 }, {}, 'ahead'],
    [{ a: 3 }, {}, { a: 3 }, 'stale'],
    [{ 'a~Zk3v9QxA': 3 }, {}, { a: 3 }, 'stale'],
    [{ 'a~Zk3v9QxA': 4 }, {}, { a: 3 }, 'ahead'],
    [{ a: 1, b: 1 }, { a: 2 }, { b: 4 }, 'stale'],
  ])('%j with stored context %j and floors %j is classified as %s', (past, here, floors, wanted) => {
    const vector = (counts: Record<string, number>) => new Map(Object.entries(counts))
    const [seen, context] = [vector(past as never), vector(here as never)]
    const alive = [...context].map(([replica, count]) => ({ replica, count, value: { at: '', value: 1 } }))
    const known = covers(seen, { context, alive }) ? 'covers' : 'stale'
    expect(isAhead(seen, { context, alive }, vector(floors as never)) ? 'ahead' : known).toBe(wanted)
  })
})
