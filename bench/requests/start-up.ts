/** Measures the CPU time of new processes, which each cold start, command and test file pays. */
import { execFile } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import type { BenchOptions } from '../lib/bench.ts'
import { atMost, type BenchTarget, median, pairedRatio, type Sample } from '../lib/report.ts'
import { withDatabase } from '../lib/server.ts'

export const START_UP = 'start-up'
const REQUEST = `${START_UP}, an import and a first request`
const COMMAND = `${START_UP}, holdfast --version`
const RUNS_PER_ROUND = 15

const pathOf = (relative: string) => fileURLToPath(new URL(relative, import.meta.url))

/** Both libraries queue one job. With `install`, they first create their tables. */
const ON_HOLDFAST = `
  import { holdfast } from 'holdfast/pg'
  import pg from 'pg'
  const [url, install] = process.argv.slice(1)
  const pool = new pg.Pool({ connectionString: url })
  const hf = holdfast(pool)
  if (install) await hf.migrate()
  await hf.job('mail', async () => {}).start(hf, { to: 'ada' })
  await hf.close()
  await pool.end()`
const ON_BOSS = `
  import { PgBoss } from 'pg-boss'
  const [url, install] = process.argv.slice(1)
  const boss = new PgBoss({ connectionString: url, migrate: Boolean(install), supervise: false, schedule: false })
  await boss.start()
  if (install) await boss.createQueue('mail')
  await boss.send('mail', { to: 'ada' })
  await boss.stop()`

export function measureStartUp({ serverUrl, rounds, scale, progress }: BenchOptions): Promise<Sample[]> {
  return withDatabase(serverUrl, async (url) => {
    const program = (source: string) => ['--input-type=module', '--eval', source, url]
    for (const source of [ON_HOLDFAST, ON_BOSS]) await cpuMsOf([...program(source), 'install'])
    const processes = [
      { metric: REQUEST, system: 'holdfast', args: program(ON_HOLDFAST) },
      { metric: REQUEST, system: 'pg-boss', args: program(ON_BOSS) },
      { metric: COMMAND, system: 'holdfast', args: [pathOf('../../dist/cli/main.js'), '--version'] },
      { metric: COMMAND, system: 'Node alone', args: ['--eval', ''] },
    ]
    const samples: Sample[] = []
    for (let round = 0; round < rounds; round++) {
      const times = new Map(processes.map((one) => [one, [] as number[]]))
      for (let run = 0; run < RUNS_PER_ROUND * scale; run++)
        for (const [{ args }, own] of times) own.push(await cpuMsOf(args))
      for (const [{ metric, system }, own] of times)
        samples.push({ system, metric, unit: 'ms of CPU', value: median(own) })
    }
    progress(`${START_UP}: done`)
    return samples
  })
}

export function targetsOfStartUp(samples: readonly Sample[]): BenchTarget[] {
  return [
    atMost(`${REQUEST}: CPU time / pg-boss`, pairedRatio(samples, REQUEST, 'holdfast', 'pg-boss'), 1),
    atMost(`${COMMAND}: CPU time / Node alone`, pairedRatio(samples, COMMAND, 'holdfast', 'Node alone'), 3),
  ]
}

/** The shell does the timing, because a preloaded script would add its own cost, and miss that of the exit. */
async function cpuMsOf(args: readonly string[]): Promise<number> {
  const { stderr } = await promisify(execFile)(
    'bash',
    ['-c', 'TIMEFORMAT="%3U %3S"; time "$@"', 'bash', process.execPath, ...args],
    { cwd: pathOf('..'), env: { ...process.env, LC_ALL: 'C' } },
  )
  const [user, system] = stderr.trim().split(/\s/).slice(-2)
  return 1_000 * (Number(user) + Number(system))
}
