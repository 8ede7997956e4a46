import { describe, expect, it } from 'vitest'
import { fc } from '#support/random/fast-check'
import { type LeaseSnapshot, planRebalance } from '../../../src/primitives/lease/rebalance.ts'

/**
 * Parses a short notation for the state of the leases. In `'a:12 b:3 -:4'`, member `a` holds leases 1 and 2,
 * member `b` holds lease 3, and lease 4 is free. A holder that is listed in `dead` is no longer a member.
 */
function view(me: string, text: string, { dead = '', leaving = '' } = {}): LeaseSnapshot {
  const parts = text.split(' ').map((part) => part.split(':') as [string, string])
  return {
    me,
    members: parts.map(([member]) => member).filter((member) => member !== '-' && !dead.includes(member)),
    names: parts.flatMap(([, names]) => [...names]).sort(),
    holders: new Map(
      parts.flatMap(([member, names]) =>
        member === '-' ? [] : [...names].map((name) => [name, member] as [string, string]),
      ),
    ),
    leaving: new Set(leaving),
  }
}

describe('nextShare', () => {
  const cases: [title: string, me: string, text: string, acquire: string, release: string, more?: object][] =
    [
      ['a single member acquires all free leases', 'a', 'a: -:1234', '1234', ''],
      ['a single member keeps all its leases', 'a', 'a:1234', '', ''],
      ['the first of two new members acquires the first half', 'a', 'a: b: -:1234', '12', ''],
      ['the second of two new members acquires the second half', 'b', 'a: b: -:1234', '34', ''],
      ['the first member gets the leftover lease', 'a', 'a: b: -:123', '13', ''],
      ['the second member does not get the leftover lease', 'b', 'a: b: -:123', '2', ''],
      ['a new member waits if no lease is free', 'b', 'a:1234 b:', '', ''],
      ['a member releases its surplus for a new member', 'a', 'a:1234 b:', '', '34'],
      ['leases that are draining are not released twice', 'a', 'a:1234 b:', '', '', { leaving: '34' }],
      ['the first member keeps one extra lease', 'a', 'a:123 b:45', '', ''],
      ['the second member keeps one extra lease', 'b', 'a:12 b:345', '', ''],
      ['a new member acquires the free leases and waits for the rest', 'c', 'a:123 b:45 c: -:6', '6', ''],
      [
        'the first of two members with an extra lease releases it for a new member',
        'a',
        'a:123 b:456 c:7',
        '',
        '3',
      ],
      ['the second of two members with an extra lease keeps it', 'b', 'a:123 b:456 c:7', '', ''],
      ['unexpired leases of a dead member are not acquired', 'a', 'a:12 b:34', '', '', { dead: 'b' }],
      ['with more members than leases, the last member gets none', 'c', 'a: b: c: -:12', '', ''],
      ['with more members than leases, a holder keeps its only lease', 'c', 'a: b:1 c:2', '', ''],
      ['a leader keeps its lease when another member joins', 'b', 'a: b:1', '', ''],
      ['the first member replaces a leader that has left', 'a', 'a: b: -:1', '1', ''],
    ]
  for (const [title, me, text, acquire, release, more] of cases) {
    it(title, () => {
      const step = planRebalance(view(me, text, more))
      expect({ acquire: step.acquire.join(''), release: step.release.join('') }).toEqual({ acquire, release })
    })
  }

  it('reports `waiting` only if another member must release a lease first', () => {
    expect(planRebalance(view('b', 'a:1234 b:')).waiting).toBe(true)
    expect(planRebalance(view('b', 'a:12 b:34')).waiting).toBe(false)
    expect(planRebalance(view('c', 'a:1 b:2 c:')).waiting).toBe(false)
  })

  const members = fc.uniqueArray(fc.constantFrom(...'abcdefgh'), { minLength: 1, maxLength: 8 })
  const state = members.chain((live) =>
    fc.record({
      live: fc.constant(live),
      held: fc.array(fc.constantFrom(...live, 'dead', undefined), { minLength: 1, maxLength: 24 }),
    }),
  )
  type State = { live: string[]; holders: Map<string, string>; names: string[] }
  const make = ({ live, held }: { live: string[]; held: (string | undefined)[] }): State => ({
    live,
    names: held.map((_, i) => `n${String(i).padStart(2, '0')}`),
    holders: new Map(held.flatMap((h, i) => (h ? [[`n${String(i).padStart(2, '0')}`, h] as const] : []))),
  })
  const stepOf = (me: string, { live, names, holders }: State) =>
    planRebalance({ me, members: live, names, holders, leaving: new Set() })
  const balanced = ({ live, names, holders }: State): boolean => {
    const counts = live.map((m) => [...holders.values()].filter((h) => h === m).length)
    return holders.size === names.length && Math.max(...counts) - Math.min(...counts) <= 1
  }

  it('members with the same snapshot choose different leases, and only free leases', async () => {
    await fc.assert(
      fc.property(state, (given) => {
        const s = make(given)
        const taken = s.live.flatMap((me) => stepOf(me, s).acquire)
        expect(new Set(taken).size).toBe(taken.length)
        for (const name of taken) expect(s.holders.has(name)).toBe(false)
        for (const me of s.live)
          for (const name of stepOf(me, s).release) expect(s.holders.get(name)).toBe(me)
      }),
    )
  })

  it('reaches a stable balance, whether members act concurrently or in turn', async () => {
    await fc.assert(
      fc.property(state, fc.boolean(), (given, together) => {
        const s = make(given)
        for (const [name, holder] of s.holders) if (holder === 'dead') s.holders.delete(name)
        const apply = (me: string, step: ReturnType<typeof stepOf>): void => {
          for (const name of step.release) s.holders.delete(name)
          for (const name of step.acquire) if (!s.holders.has(name)) s.holders.set(name, me)
        }
        const playRound = (): void => {
          if (together)
            for (const [me, step] of s.live.map((me) => [me, stepOf(me, s)] as const)) apply(me, step)
          else for (const me of s.live) apply(me, stepOf(me, s))
        }
        let rounds = 0
        while (!balanced(s) && rounds++ < 6) playRound()
        expect(balanced(s)).toBe(true)
        for (const me of s.live) expect(stepOf(me, s)).toEqual({ acquire: [], release: [], waiting: false })
      }),
    )
  })

  it('releases no more leases than the balance requires', async () => {
    await fc.assert(
      fc.property(state, (given) => {
        const s = make(given)
        const count = (m: string) => [...s.holders.values()].filter((h) => h === m).length
        const least = Math.floor(s.names.length / s.live.length)
        const released = s.live.reduce((sum, me) => sum + stepOf(me, s).release.length, 0)
        const most = Math.ceil(s.names.length / s.live.length)
        const short = s.live.reduce((sum, m) => sum + Math.max(0, least - count(m)), 0)
        const over = s.live.reduce((sum, m) => sum + Math.max(0, count(m) - most), 0)
        expect(released).toBeLessThanOrEqual(Math.max(short, over))
      }),
    )
  })
})
