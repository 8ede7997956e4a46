import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, rmSync, symlinkSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { fileURLToPath } from 'node:url'
import type { Bench } from '../lib/bench.ts'
import { atLeast, atMost, median, type Sample, toRows } from '../lib/report.ts'
import { withDatabase } from '../lib/server.ts'
import { rolesSuite, type Suite, stubbedSuite } from './suites.ts'

const SUITES = { roles: rolesSuite, stubbed: stubbedSuite }
/** The default time limit of `holdfast hunt`, and the time by which a search may exceed it. */
const LIMIT_SECONDS = 300
const OVERRUN_SECONDS = 10
const ROOT = fileURLToPath(new URL('../..', import.meta.url))

/**
 * Runs `holdfast hunt` with default options on two large suites. Reports how many of the known faults it confirms, and
 * how many routes it leaves without a verdict. A route has a verdict if it has a race, or if its search is complete.
 * A scale below 1 shrinks the suites and the time limit.
 */
export const bench: Bench = {
  async run({ serverUrl, rounds, scale, only, progress }) {
    const samples: Sample[] = []
    const chosen = Object.entries(SUITES).filter(([name]) => name.includes(only ?? ''))
    const limit = Math.ceil(LIMIT_SECONDS * Math.min(1, scale))
    for (let round = 0; round < rounds; round += 1)
      for (const [system, suiteOf] of chosen)
        await withDatabase(serverUrl, async (url) => {
          const suite = suiteOf(Math.min(1, scale))
          const options = ['--json', '--store', url, ...(scale < 1 ? ['--seconds', String(limit)] : [])]
          const hunted = await hunt(suite, options, progress)
          for (const [metric, unit, value] of measure(suite, hunted))
            samples.push({ metric, system, unit, value })
        })
    const of = (metric: string, system: string): number =>
      median(
        samples.filter((one) => one.metric === metric && one.system === system).map(({ value }) => value),
      )
    return {
      bench: 'hunt-suites',
      rows: toRows(samples),
      targets: chosen.flatMap(([name]) => [
        atLeast(`hunt.${name}.foundPercent`, of('races found', name), 100),
        atLeast(`hunt.${name}.halfDone`, of('half-done requests found', name), 1),
        atMost(`hunt.${name}.falseAlarms`, of('false alarms', name), 0),
        atMost(`hunt.${name}.routesWithoutVerdict`, of('routes without a verdict', name), 0),
        atMost(`hunt.${name}.searchSeconds`, of('search', name), limit + OVERRUN_SECONDS),
      ]),
    }
  },
}

interface Hunted {
  readonly conflicts: number
  readonly calls: readonly { readonly name: string }[]
  readonly races: readonly { readonly pair: readonly string[] }[]
  readonly halfDone: readonly { readonly request: string }[]
  readonly unfinished: readonly { readonly route: string; readonly conflicts: number }[]
  readonly sharingRoutes: readonly string[]
  /** The report for the terminal, and the lines of progress. */
  readonly log: string
  readonly searchSeconds: number
}

function measure(suite: Suite, hunted: Hunted): [metric: string, unit: string, value: number][] {
  const { conflicts, calls, races, halfDone, unfinished, log, searchSeconds } = hunted
  const found = suite.racy.filter((route) => races.some(({ pair }) => pair.includes(route)))
  const planted = halfDone.filter(({ request }) => request === suite.halfDone)
  const wrong = races.filter(({ pair }) => !pair.some((route) => suite.racy.includes(route)))
  const undecided = [...log.matchAll(/^ {2}(\d+) routes? (?:not finished|without a verdict|behind a lock)/gm)]
  return [
    ['routes', 'routes', calls.length],
    ['conflicts', 'conflicts', conflicts],
    ['conflicts left', 'conflicts', unfinished.reduce((sum, one) => sum + one.conflicts, 0)],
    ['routes without a verdict', 'routes', undecided.reduce((sum, [, count]) => sum + Number(count), 0)],
    ['routes that only share a conflict', 'routes', hunted.sharingRoutes.length],
    ['races found', '%', (100 * found.length) / suite.racy.length],
    ['half-done requests found', 'requests', planted.length],
    ['false alarms', 'findings', wrong.length + halfDone.length - planted.length],
    ['starts of the tests', 'starts', log.split('starting two copies').length - 1],
    ['search', 's', searchSeconds],
  ]
}

async function hunt(
  suite: Suite,
  options: readonly string[],
  progress: (text: string) => void,
): Promise<Hunted> {
  const cwd = mkdtempSync(join(tmpdir(), 'holdfast-bench-'))
  try {
    mkdirSync(join(cwd, 'node_modules'))
    for (const name of ['express', 'pg', 'vitest'])
      symlinkSync(join(ROOT, 'node_modules', name), join(cwd, 'node_modules', name))
    const main = join(ROOT, 'dist/cli/main.js')
    const child = spawn(process.execPath, [main, 'hunt', ...options, '--', ...suite.write(cwd)], { cwd })
    let log = ''
    child.stderr.setEncoding('utf8').on('data', (chunk: string) => {
      log += chunk
      for (const [line] of chunk.matchAll(/^holdfast: (searching|starting|confirmed).*/gm)) progress(line)
    })
    const [out] = await Promise.all([text(child.stdout), once(child, 'close')])
    const report = JSON.parse(out || '{}')
    if (report.races === undefined) throw new Error(log)
    progress(log.slice(log.search(/NOT SEARCHED|To accept/)))
    return { ...report, log }
  } finally {
    rmSync(cwd, { recursive: true, force: true })
  }
}
