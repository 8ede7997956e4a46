import { spawn } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { fileURLToPath } from 'node:url'
import type { Bench } from '../lib/bench.ts'
import { atLeast, atMost, median, type Sample, toRows } from '../lib/report.ts'
import { withDatabase } from '../lib/server.ts'

const BUDGET_SECONDS = 60
const APPLICATIONS = [
  { name: 'shop', script: '../../examples/shop/shop.test.mjs', planted: 3, secondsMax: 10, runsMax: 300 },
  { name: 'generated', script: './generated.mjs', planted: 10, secondsMax: BUDGET_SECONDS, runsMax: 300 },
  { name: 'middleware', script: './middleware.mjs', planted: 5, secondsMax: BUDGET_SECONDS, runsMax: 2_000 },
  { name: 'routes50', script: './large.mjs', args: ['50'], planted: 5, secondsMax: 150, runsMax: 1_000 },
  { name: 'routes100', script: './large.mjs', args: ['100'], planted: 10, secondsMax: 300, runsMax: 2_000 },
]
/** Twice the routes make four times the pairs. The runs must only double, roughly. */
const GROWTH_MAX = 2.5

/**
 * Measures a complete run of `holdfast hunt`, including recording requests and trying remedies. Reports the
 * duration, the runs of two requests, the percentage of known race conditions that it finds, and the number of false alarms.
 */
export const bench: Bench = {
  async run({ serverUrl, rounds, only, progress }) {
    const samples: Sample[] = []
    const chosen = APPLICATIONS.filter(({ name }) => name.includes(only ?? ''))
    for (let round = 0; round < rounds; round += 1) {
      for (const { name: system, script, args = [], planted } of chosen) {
        await withDatabase(serverUrl, async (url) => {
          const beganMs = performance.now()
          const { races, runs } = await hunt(script, args, url)
          const seconds = (performance.now() - beganMs) / 1_000
          // Any route can show the race of the middleware.
          // A safe route may be the rival that a racy one overwrites.
          const wrong = races.filter(
            ({ id, pair }) => /GET|safe|hide/.test(pair.join()) && !/^(countvisit|racy)/.test(id),
          ).length
          samples.push(
            { metric: 'duration', system, unit: 's', value: seconds },
            { metric: 'runs of the search', system, unit: 'runs', value: runs.firstPass + runs.deeper },
            { metric: 'runs for remedies', system, unit: 'runs', value: runs.remedies },
            { metric: 'found', system, unit: '%', value: (100 * (races.length - wrong)) / planted },
            { metric: 'false alarms', system, unit: 'races', value: wrong },
          )
          progress(`${system}: ${races.length} races in ${seconds.toFixed(1)} s`)
        })
      }
    }
    const of = (metric: string, system: string): number =>
      median(
        samples.filter((one) => one.metric === metric && one.system === system).map(({ value }) => value),
      )
    const [half, whole] = ['routes50', 'routes100'].map(
      (name) => chosen.some((one) => one.name === name) && of('runs of the search', name),
    )
    const growth = half && whole ? [atMost('hunt.growthOfRuns', whole / half, GROWTH_MAX)] : []
    return {
      bench: 'hunt',
      rows: toRows(samples),
      targets: growth.concat(
        chosen.flatMap(({ name, secondsMax, runsMax }) => [
          atMost(`hunt.${name}.seconds`, of('duration', name), secondsMax),
          atMost(
            `hunt.${name}.runs`,
            of('runs of the search', name) + of('runs for remedies', name),
            runsMax,
          ),
          atLeast(`hunt.${name}.foundPercent`, of('found', name), 100),
          atMost(`hunt.${name}.falseAlarms`, of('false alarms', name), 0),
        ]),
      ),
    }
  },
}

interface Hunted {
  readonly races: readonly { readonly id: string; readonly pair: readonly string[] }[]
  readonly runs: Readonly<Record<'firstPass' | 'deeper' | 'remedies', number>>
}

async function hunt(script: string, args: readonly string[], url: string): Promise<Hunted> {
  const pathOf = (file: string): string => fileURLToPath(new URL(file, import.meta.url))
  const cwd = mkdtempSync(join(tmpdir(), 'holdfast-bench-'))
  const options = ['--json', '--store', url]
  try {
    const child = spawn(
      process.execPath,
      [pathOf('../../dist/cli/main.js'), 'hunt', ...options, '--', process.execPath, pathOf(script), ...args],
      { cwd },
    )
    const [out, err] = await Promise.all([text(child.stdout), text(child.stderr)])
    const { races, runs } = JSON.parse(out || '{}')
    if (races === undefined) throw new Error(err)
    return { races, runs }
  } finally {
    rmSync(cwd, { recursive: true, force: true })
  }
}
