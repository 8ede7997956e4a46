import { inFlights } from '../lib/flights.ts'
import { openPool } from '../lib/server.ts'

/**
 * Runs the same statements in the same round trips without Holdfast. This shows the minimum cost of an effect
 * row in any library. As in the store, BEGIN is sent with the first statement, and COMMIT is sent alone.
 *
 * The last variant does not wait for the result of the effect row. A real inbox must wait, but the variant
 * separates the cost of the insert from the cost of the round trip.
 */
export function byHand(url: string, nextId: () => string) {
  const pool = openPool(url, 16, { pipeline: true })
  return {
    ways: {
      'by hand, without effect row': () => inFlights(pool, [['begin', insertBusiness(nextId())], ['commit']]),
      'by hand, effect row': () => {
        const id = nextId()
        return inFlights(pool, [['begin', insertEffect(id)], [insertBusiness(id)], ['commit']])
      },
      'by hand, effect row, its answer not waited for': () => {
        const id = nextId()
        return inFlights(pool, [['begin', insertEffect(id), insertBusiness(id)], ['commit']])
      },
    },
    end: () => pool.end(),
  }
}

const insertBusiness = (id: string) => ({
  name: 'business',
  text: 'insert into business (id, v) values ($1, $2)',
  values: [id, 'x'],
})

/** A handwritten copy of the statement that `recordEffect` sends. */
const insertEffect = (id: string) => ({
  name: 'effect',
  text: `insert into holdfast_effect (scope, id, phase, epoch, recorded_at_ms)
    select $1, $2, $3, 0, (extract(epoch from clock_timestamp()) * 1000)::bigint on conflict do nothing`,
  values: ['inbox/bench', id, 'bench'],
})
