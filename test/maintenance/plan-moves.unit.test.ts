import { expect, it } from 'vitest'
import { planMoves } from '../../src/maintenance/move/plan-moves.ts'

/**
 * Each digit of `stores` is the number of the Citus worker that hosts one store. The first is the home store.
 */
it.each([
  { what: 'an even cluster', stores: '11112222', active: [1, 2], after: '11112222' },
  { what: 'one new worker', stores: '11112222', active: [1, 2, 3], after: '11132223' },
  { what: 'two new workers', stores: '11112222', active: [1, 2, 3, 4], after: '11442233' },
  { what: 'a drained worker', stores: '11442233', active: [1, 2, 3], after: '11122233' },
  { what: 'more workers than stores', stores: '12', active: [1, 2, 3], after: '12' },
  { what: 'no worker that takes shards', stores: '12', active: [], after: '12' },
])('planMoves spreads the stores evenly over the Citus workers, given $what', ({ stores, active, after }) => {
  const address = { host: 'db', port: 5432 }
  const groups = [...stores].map(Number)
  const moves = planMoves({
    anchors: [],
    workers: [1, 2, 3, 4].map((group) => ({
      ...address,
      group,
      node: group,
      takesShards: active.includes(group),
    })),
    stores: groups.map((group, i) => ({
      name: `s${i}`,
      isHome: i === 0,
      group,
      address,
      shards: [],
      move: null,
    })),
  })
  expect(groups.map((group, i) => moves.get(`s${i}`)?.group ?? group).join('')).toBe(after)
})
