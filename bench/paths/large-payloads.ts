import { randomUUID } from 'node:crypto'
import { holdfast } from 'holdfast/pg'
import { median } from '../lib/report.ts'
import { openPool } from '../lib/server.ts'
import { benchTopic } from '../lib/topic.ts'
import type { Path } from './path.ts'

/** About 800 kB as JSON. */
const VALUE = Array.from({ length: 8_000 }, (_, n) => ({
  sku: `sku-${n}`,
  title: `Product number ${n}`,
  quantity: n % 7,
  price: n / 4,
  tags: ['a', 'b'],
}))

/** Compares the CPU time of this process for a large payload with that of a plain insert of the same JSON. */
export const largePayloads: Path = async ({ directUrl }) => {
  const pool = openPool(directUrl, 2)
  const hf = holdfast(pool)
  await hf.migrate()
  await pool.query('create table document (body text)')
  const topic = benchTopic(hf, 'orders')
  const job = hf.job('job', (_: unknown) => {})
  const request = () => ({ scope: 'ann', idempotencyKey: randomUUID() })
  const calls = {
    publish: () => topic.publish(hf, 'sent', { key: 'k', value: VALUE }),
    start: () => job.start(hf, VALUE),
    'once with this input': () => hf.once({ ...request(), input: VALUE }, () => {}),
    'once with this result': () => hf.once(request(), () => VALUE),
  }
  const insert = () => pool.query('insert into document values ($1)', [JSON.stringify(VALUE)])
  const results = []
  for (const [system, call] of Object.entries(calls)) {
    const ratios: number[] = []
    for (let i = 0; i < 21; i++) ratios.push((await cpuTimeOf(call)) / (await cpuTimeOf(insert)))
    results.push({ system, metric: '800 kB', unit: 'times an insert', value: median(ratios), max: 3 })
  }
  await hf.close()
  await pool.end()
  return results
}

async function cpuTimeOf(call: () => Promise<unknown>): Promise<number> {
  const before = process.cpuUsage()
  await call()
  const { user, system } = process.cpuUsage(before)
  return user + system
}
