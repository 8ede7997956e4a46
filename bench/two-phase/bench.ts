import { holdfast as connect } from 'holdfast/pg'
import { createTwoPhase } from 'holdfast/two-phase'
import type pg from 'pg'
import type { Bench } from '../lib/bench.ts'
import { sampleOneAndMany } from '../lib/clients.ts'
import { atLeast, pairedRatio, type Sample, toRows } from '../lib/report.ts'
import { openPool, withDatabase } from '../lib/server.ts'
import { byHand } from './by-hand.ts'
import { measureTransfers, transferTargets } from './transfers.ts'

const MOVED = 'insert into moved (id, v) values ($1, $2)'
const SAME_GUARANTEE = 'by hand with receipts, log in a participant'

/**
 * Measures a two-phase commit that inserts one row into each of two databases on one server. Holdfast and a
 * hand-written coordinator each run with the log in a third database, and with the log in the first participant.
 * The targets compare with the coordinator that has receipts, because only that one notices a lost branch.
 */
export const bench: Bench = {
  async run(options) {
    const { serverUrl, rounds, scale, only, progress } = options
    const samples: Sample[] = []
    for (let round = 1; round <= rounds; round++) {
      await withDatabase(serverUrl, (a) =>
        withDatabase(serverUrl, (b) => withDatabase(serverUrl, (c) => measure(a, b, c, round))),
      )
      samples.push(...(await measureTransfers(options)))
    }

    async function measure(a: string, b: string, c: string, round: number): Promise<void> {
      const pools = [a, b, c].map((url) => openPool(url, 17)) as [pg.Pool, pg.Pool, pg.Pool]
      const [orders, payments, log] = [connect(pools[0]), connect(pools[1]), connect(pools[2])]
      for (const pool of pools.slice(0, 2))
        await pool.query(
          'create table moved (id text primary key, v text); create table receipt (id text primary key)',
        )
      await log.migrate()
      await orders.migrate()
      await payments.migrate()
      for (const pool of [pools[0], pools[2]])
        await pool.query('create table decision (id text primary key, decision text not null)')
      const apart = createTwoPhase(log, { orders, payments })
      const inside = createTwoPhase(orders, { orders, payments })
      let n = 0
      const insert = (id: string) => ({ name: 'moved', text: MOVED, values: [id, 'x'] })
      const holdfast = (twoPhase: typeof apart) => () => {
        const id = `${round}-${n++}`
        return twoPhase.transaction((tx) =>
          Promise.all([tx.orders.query(insert(id)), tx.payments.query(insert(id))]),
        )
      }
      const baseline = (decisions: pg.Pool, hasReceipts = false) =>
        byHand(
          [pools[0], pools[1]],
          decisions,
          () => `${round}-${n++}`,
          (tx, id) => tx.query(insert(id)),
          { hasReceipts },
        )
      const ways: Record<string, () => Promise<unknown>> = {
        'by hand, log apart': baseline(pools[2]),
        'by hand, log in a participant': baseline(pools[0]),
        'by hand with receipts, log apart': baseline(pools[2], true),
        [SAME_GUARANTEE]: baseline(pools[0], true),
        'holdfast, log apart': holdfast(apart),
        'holdfast, log in a participant': holdfast(inside),
      }
      const report = (text: string) => progress(`round ${round}: ${text}`)
      const measured = { name: 'two-phase', unit: 'transactions/s', only }
      samples.push(
        ...(await sampleOneAndMany(ways, measured, { turns: 6, durationMs: 4_000 * scale }, report)),
      )
      for (const hf of [log, orders, payments]) await hf.close()
      await Promise.all(pools.map((pool) => pool.end()))
    }

    const ratio = (system: string, clients: number): number =>
      pairedRatio(samples, `two-phase, ${clients} at a time`, system, SAME_GUARANTEE)
    return {
      bench: 'two-phase',
      rows: toRows(samples),
      targets: [
        atLeast('twoPhase.vsControl', ratio('holdfast, log in a participant', 16), 0.85),
        atLeast('twoPhase.vsControl1', ratio('holdfast, log in a participant', 1), 0.85),
        ...transferTargets(samples),
      ],
    }
  },
}
