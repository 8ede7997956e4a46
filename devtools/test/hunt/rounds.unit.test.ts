import { expect, it } from 'vitest'
import type { Conflict } from '../../src/hunt/plan/conflicts.ts'
import type { Relation } from '../../src/hunt/plan/names.ts'
import { Rounds } from '../../src/hunt/search/rounds.ts'

function conflict(route: string, relation: Relation, more: Partial<Conflict> = {}): Conflict {
  const pair = [route, route] as const
  return {
    id: `${route} ${relation}`,
    relation,
    suspicion: 'decides',
    routes: [route],
    pair,
    examples: [],
    ...more,
  }
}
const idsOf = (conflicts: readonly Conflict[]) => conflicts.map(({ id }) => id)

const role = conflict('edit', 'refusal', { pair: ['join', 'edit'], isUnlikely: true })
const [edit, editTwo] = [conflict('edit', 'twice'), conflict('edit', 'two calls')]
const [load, loadTwo, loadCrash] = [
  conflict('load', 'twice'),
  conflict('load', 'two calls'),
  conflict('load', 'crash'),
]
const [pay, book] = [conflict('pay', 'twice'), conflict('book', 'twice')]
const ALL = [role, load, loadTwo, edit, editTwo, pay, book, loadCrash]
/** The timeout of 300 s gives each of the four routes a time share of 75 s. */
const newRounds = () => new Rounds(ALL, ['pay', 'book'], 300)

it('searches suspected races first, then one conflict and the crash check per route, and permission checks last', () => {
  expect(idsOf(newRounds().inSearchOrder(ALL))).toEqual(
    idsOf([pay, book, load, edit, loadCrash, loadTwo, editTwo, role]),
  )
})

it('postpones a route that has used up its time share, except for its first crash check', () => {
  const rounds = newRounds()
  rounds.chargeSearch(load, 80, true)
  expect(idsOf(rounds.inSearchOrder(ALL))).toEqual(
    idsOf([pay, book, edit, loadCrash, editTwo, role, load, loadTwo]),
  )
  rounds.chargeSearch(loadCrash, 1, true)
  expect(rounds.inSearchOrder(ALL).at(-1)).toBe(loadCrash)
})

it('gives each route with a suspected race two application restarts before any other route gets one', () => {
  const rounds = newRounds()
  const started = Array.from({ length: 6 }, () => {
    const [next] = rounds.inStartOrder(ALL) as [Conflict]
    rounds.chargeStart(next, 10)
    return next
  })
  expect(idsOf(started)).toEqual(idsOf([pay, book, pay, book, load, edit]))
})

it.each([
  ['within its share', false, 70, {}],
  ['beyond its share', true, 80, {}],
  ['beyond its share, if a start takes longer', false, 80, { startSeconds: 90 }],
  ['beyond its share, if the time is nearly over', false, 80, { secondsLeft: 15 }],
  ['within its share, after a third of the time', true, 70, { usedSeconds: 110 }],
])(
  'decides from its time share whether a route yields to a waiting route (%s: %s)',
  (_, expected, seconds, given) => {
    const rounds = newRounds()
    rounds.chargeSearch(load, seconds, true)
    const copies = { startSeconds: 10, usedSeconds: seconds, secondsLeft: 200, ...given }
    expect(rounds.shouldGiveWay(loadTwo, [pay], copies)).toBe(expected)
  },
)

it('lists the unfinished work per route, starting with the route that has the most conflicts left', () => {
  const rounds = newRounds()
  rounds.chargeSearch(load, 80, true)
  expect(rounds.unfinished([role, load, loadTwo, loadCrash])).toEqual([
    { route: 'load', conflicts: 2, crashChecks: 1, seconds: 80 },
    { route: 'edit', conflicts: 1, crashChecks: 0, seconds: 0 },
  ])
})

it('divides the time among a hundred routes, and lets a nearly finished route exceed its share for a while', () => {
  const routes = Array.from({ length: 98 }, (_, n) => conflict(`show ${n}`, 'refusal', { isUnlikely: true }))
  const many = Array.from({ length: 9 }, (_, n) => conflict('load', 'two calls', { id: `load ${n}` }))
  const all = [...many, edit, editTwo, ...routes]
  const rounds = new Rounds(all, [], 300)
  rounds.chargeSearch(many[0] as Conflict, 4, true)
  rounds.chargeSearch(edit, 14, true)
  expect(idsOf(rounds.inSearchOrder(all))).toEqual(idsOf([edit, editTwo, ...routes, ...many]))
  rounds.chargeSearch(edit, 2, true)
  expect(idsOf(rounds.inSearchOrder(all))).toEqual(idsOf([...routes, ...many, edit, editTwo]))
})

it('does not postpone a conflict that several routes share if only one of them has used up its time', () => {
  const shared = conflict('load', 'other user', { routes: ['load', 'edit', 'pay', 'book'] })
  const rounds = new Rounds([...ALL, shared], [], 300)
  rounds.chargeSearch(load, 80, true)
  expect(idsOf(rounds.inSearchOrder([loadTwo, shared, role]))).toEqual(idsOf([shared, role, loadTwo]))
})
