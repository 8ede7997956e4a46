import { createStudio } from 'holdfast/admin'
import { holdfast } from 'holdfast/pg'
import type { Bench, BenchOptions } from '../lib/bench.ts'
import { atMost, quantile, type Sample, toRows } from '../lib/report.ts'
import { openPool, withDatabase } from '../lib/server.ts'
import { FILTERED, fill, type Read, SEARCHES, VIEWS } from './fill.ts'

type Hf = ReturnType<typeof holdfast>

const REQUESTS = 21
const STATEMENTS = 'statements of the overview'
const CONNECTIONS = 'connections of the overview'

export const bench: Bench = {
  run: (options) =>
    withDatabase(options.serverUrl, async (url) => {
      const pool = openPool(url, 10)
      try {
        const hf = holdfast(pool)
        await hf.migrate()
        options.progress('filling the tables')
        await fill(pool, Math.ceil(options.scale * 1_000) * 1_000)
        const reads = toRows(await measureReads(hf, options))
        const overview = await countOverview(url)
        const counted = (name: string) => Number(overview.find(({ metric }) => metric === name)?.value)
        const targets = [
          atMost('studio.slowestReadMs', Math.max(...reads.map(({ median }) => median)), 100),
          atMost('studio.overviewStatements', counted(STATEMENTS), 60),
          atMost('studio.overviewConnections', counted(CONNECTIONS), 1),
        ]
        return {
          bench: 'studio',
          rows: [...reads, ...toRows(overview)],
          targets: targets.filter(({ value }) => Number.isFinite(value)),
        }
      } finally {
        await pool.end()
      }
    }),
}

function openStudio(hf: Hf, redact?: (value: unknown) => unknown): (read: Read) => Promise<void> {
  const handler = createStudio<Request>(hf, { authorize: () => 'bench', redact })
  return async ([read, input]) => {
    const query = new URLSearchParams({ read, ...(input !== undefined && { input: JSON.stringify(input) }) })
    const response: Response = await handler(new Request(`http://localhost/?${query}`))
    const text = await response.text()
    if (!response.ok || /could not (read|search)/i.test(text)) throw new Error(`${read}: ${text}`)
  }
}

/** Creates a new studio for each request, so that no response comes from the cache. */
async function measureReads(hf: Hf, { rounds, only = '' }: BenchOptions): Promise<Sample[]> {
  const samples: Sample[] = []
  for (let round = 0; round < rounds; round++)
    for (const [system, reads, redact] of [
      ['studio', { ...VIEWS, ...FILTERED, ...SEARCHES }, undefined],
      ['with redact', SEARCHES, (value: unknown) => ({ ...(value as object), card: '' })],
    ] as const)
      for (const [name, read] of Object.entries(reads)) {
        const metric = `${name}, p95`
        if (!metric.includes(only)) continue
        const times: number[] = []
        for (let i = 0; i < REQUESTS; i++) {
          const startMs = performance.now()
          await openStudio(hf, redact)(read)
          times.push(performance.now() - startMs)
        }
        samples.push({ system, metric, unit: 'ms', value: quantile(times, 0.95) })
      }
  return samples
}

/** Counts what the server receives for one overview. */
async function countOverview(url: string): Promise<Sample[]> {
  const pool = openPool(url, 10)
  let statements = 0
  pool.on('connect', (client) => {
    const query = client.query.bind(client) as (...given: unknown[]) => never
    client.query = (...given: unknown[]) => {
      statements += 1
      return query(...given)
    }
  })
  try {
    await openStudio(holdfast(pool))(['now'])
    return [
      { system: 'studio', metric: STATEMENTS, unit: 'statements', value: statements },
      { system: 'studio', metric: CONNECTIONS, unit: 'connections', value: pool.totalCount },
    ]
  } finally {
    await pool.end()
  }
}
