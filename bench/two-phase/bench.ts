import { holdfast as connect } from 'holdfast/pg'
import { createTwoPhase } from 'holdfast/two-phase'
import type pg from 'pg'
import type { Bench } from '../lib/bench.ts'
import { sampleOneAndMany } from '../lib/clients.ts'
import { atLeast, pairedRatio, type Sample, toRows } from '../lib/report.ts'
import { openPool, withDatabase } from '../lib/server.ts'
import { measureTransfers, transferTargets } from './transfers.ts'

const MOVED = 'insert into moved (id, v) values ($1, $2)'

/**
 * Measures a two-phase commit that inserts one row into each of two databases on one server. Holdfast runs
 * with its log in a third database, and with its log in the first participant. The handwritten baseline
 * commits each decision separately and deletes decisions in batches of 100.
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
        await pool.query('create table moved (id text primary key, v text)')
      await log.migrate()
      await orders.migrate()
      await payments.migrate()
      await pools[2].query('create table decision (id text primary key, decision text not null)')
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
      const ways: Record<string, () => Promise<unknown>> = {
        'by hand': byHand(pools, () => `${round}-${n++}`),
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
      pairedRatio(samples, `two-phase, ${clients} at a time`, system, 'by hand')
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

/** The baseline: prepares both branches concurrently, stores the decision, and commits both concurrently. */
function byHand(
  [orders, payments, log]: [pg.Pool, pg.Pool, pg.Pool],
  newId: () => string,
): () => Promise<void> {
  const done: string[] = []
  return async () => {
    const id = newId()
    const clients = await Promise.all([orders.connect(), payments.connect()])
    await Promise.all(
      clients.map(async (client, i) => {
        await client.query('begin')
        await client.query({
          name: 'moved',
          text: MOVED,
          values: [id, 'x'],
        })
        await client.query(`prepare transaction 'hand:${id}:${i}'`)
      }),
    )
    await log.query({
      name: 'decide',
      text: "insert into decision (id, decision) values ($1, 'commit')",
      values: [id],
    })
    await Promise.all(clients.map((client, i) => client.query(`commit prepared 'hand:${id}:${i}'`)))
    for (const client of clients) client.release()
    done.push(id)
    if (done.length >= 100) await log.query('delete from decision where id = any($1)', [done.splice(0)])
  }
}
