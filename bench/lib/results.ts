import { readFileSync, writeFileSync } from 'node:fs'
import { availableParallelism, cpus } from 'node:os'
import type { BenchOptions } from './bench.ts'
import type { BenchResult } from './report.ts'

const FILE = new URL('../results.json', import.meta.url)

/**
 * Replaces one benchmark's rows in bench/results.json, from which the plots are drawn. With `only`, keeps the
 * metrics that were not measured.
 */
export function saveResult(
  { bench, server, rows }: BenchResult,
  { only, ...plan }: Pick<BenchOptions, 'rounds' | 'scale' | 'only'>,
): void {
  const { dependencies } = JSON.parse(readFileSync(new URL('../package.json', import.meta.url), 'utf8'))
  const compared = ['pg-boss', 'graphile-worker', 'bullmq', '@dbos-inc/dbos-sdk', 'redlock', 'pouchdb-node']
  const setup = {
    ...plan,
    cores: availableParallelism(),
    processor: cpus()[0]?.model,
    node: process.versions.node,
    versions: Object.fromEntries(compared.map((name) => [name, dependencies[name]])),
  }
  const before = JSON.parse(readFileSync(FILE, 'utf8'))
  const stored: Record<'bench' | 'metric', string>[] = before.rows
  // The folder of an installed server means nothing to the readers of this file.
  const version = server?.replace(/ from \/.*/, '')
  if (only !== undefined && before.servers[bench] !== version)
    throw new Error(`the other metrics were measured on ${before.servers[bench]}; save without --only`)
  const servers = { ...before.servers, [bench]: version }
  const isReplaced = (metric: string) => only === undefined || rows.some((row) => row.metric === metric)
  const kept = stored.filter((row) => row.bench !== bench || !isReplaced(row.metric))
  const all = [...kept, ...rows.map((row) => ({ bench, ...row }))]
  const lines = all.map((row) => JSON.stringify(row))
  writeFileSync(
    FILE,
    `{\n  "setup": ${JSON.stringify(setup)},\n  "servers": ${JSON.stringify(servers)},\n  "rows": [\n    ${lines.join(',\n    ')}\n  ]\n}\n`,
  )
}
