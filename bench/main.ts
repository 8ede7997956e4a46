import { parseArgs } from 'node:util'
import type { Bench } from './lib/bench.ts'
import { type BenchResult, printReport } from './lib/report.ts'
import { saveResult } from './lib/results.ts'
import { startServer } from './lib/server.ts'

const BENCHES: Readonly<Record<string, () => Promise<{ bench: Bench }>>> = {
  application: () => import('./application/bench.ts'),
  requests: () => import('./requests/bench.ts'),
  messages: () => import('./messages/bench.ts'),
  relay: () => import('./relay/bench.ts'),
  growth: () => import('./growth/bench.ts'),
  locks: () => import('./locks/bench.ts'),
  saga: () => import('./saga/bench.ts'),
  jobs: () => import('./jobs/bench.ts'),
  sqlite: () => import('./sqlite/bench.ts'),
  distance: () => import('./distance/bench.ts'),
  paths: () => import('./paths/bench.ts'),
  history: () => import('./history/bench.ts'),
  'two-phase': () => import('./two-phase/bench.ts'),
  overload: () => import('./overload/bench.ts'),
  shards: () => import('./shards/bench.ts'),
  replicas: () => import('./replicas/bench.ts'),
  thrift: () => import('./thrift/bench.ts'),
  hunt: () => import('./hunt/bench.ts'),
  'hunt-suites': () => import('./hunt-suites/bench.ts'),
  'hunt-recall': () => import('./hunt-recall/bench.ts'),
  'id-index': () => import('./id-index/bench.ts'),
}

/** The benchmarks of the performance page. */
const PUBLISHED = [
  'application',
  'requests',
  'distance',
  'messages',
  'relay',
  'saga',
  'jobs',
  'sqlite',
  'locks',
  'two-phase',
  'replicas',
  'overload',
]

const USAGE = `Usage: npm run bench [-- NAME] [--json] [--save] [--rounds N] [--scale X] [--only METRIC]
NAME is one of: ${Object.keys(BENCHES).join(', ')}
Without a name, runs ${PUBLISHED.join(', ')}, saves bench/results.json and draws the plots.
With one of these names, --save replaces only its rows in that file, and draws the plots.
"npm run bench -- plots" only draws the plots from that file.
Starts a temporary PostgreSQL server unless HOLDFAST_BENCH_POSTGRES_URL is set.
two-phase also compares with the built checkout at HOLDFAST_BENCH_BASELINE, if that is set.`

const { values, positionals } = readArguments()
const names = positionals.length === 0 ? PUBLISHED : positionals
const isPublished = positionals.length === 0 || values.save
if (values.help) {
  console.log(USAGE)
  process.exit(0)
}
const rounds = Number(values.rounds)
const scale = Number(values.scale)
if (positionals.length > 1 || !names.every((name) => Object.hasOwn(BENCHES, name)))
  exitWithUsage(`expected the name of one benchmark, got ${JSON.stringify(positionals)}`)
if (!(Number.isInteger(rounds) && rounds > 0))
  exitWithUsage(`--rounds must be a positive integer, got ${values.rounds}`)
if (!(scale > 0 && Number.isFinite(scale)))
  exitWithUsage(`--scale must be a positive number, got ${values.scale}`)
if (values.save && !names.every((name) => PUBLISHED.includes(name)))
  exitWithUsage('--save needs a benchmark of the performance page')

for (const name of names) {
  const result = await run(name)
  if (values.json) console.log(JSON.stringify(result))
  else printReport(result)
  if (result.rows.some((row) => row.lost > 0)) process.exitCode = 1
  if (isPublished) saveResult(result, { rounds, scale, only: values.only })
}
if (isPublished) await import('./plots.mjs')
process.exit()

async function run(name: string): Promise<BenchResult> {
  const { bench } = await (BENCHES[name] as () => Promise<{ bench: Bench }>)()
  const server = bench.withoutServer ? undefined : await startServer()
  try {
    const progress = (text: string) => console.error(text)
    const result = await bench.run({
      serverUrl: server?.url ?? '',
      rounds,
      scale,
      only: values.only,
      progress,
    })
    return { ...result, server: server?.description }
  } finally {
    await server?.stop()
  }
}

function readArguments() {
  try {
    return parseArgs({
      allowPositionals: true,
      options: {
        json: { type: 'boolean', default: false },
        save: { type: 'boolean', default: false },
        rounds: { type: 'string', default: '3' },
        scale: { type: 'string', default: '1' },
        only: { type: 'string' },
        help: { type: 'boolean', default: false },
      },
    })
  } catch (error) {
    return exitWithUsage((error as Error).message)
  }
}

function exitWithUsage(problem: string): never {
  console.error(`${problem}\n${USAGE}`)
  process.exit(64)
}
