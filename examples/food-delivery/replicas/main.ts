/** `npm start -- --flow replicas`: three sites share records while they are killed and disconnected. */

import type { Io } from '../main.ts'
import { flowReport } from '../report/flow-report.ts'
import { totalAnomalies } from '../report/rows.ts'
import { wrap } from '../report/wrap.ts'
import { ANOMALIES } from './audit.ts'
import { HELP, readReplicasOptions } from './options.ts'
import { type RunResult, run } from './run.ts'

export async function main(argv: readonly string[], io: Io, signal: AbortSignal): Promise<number> {
  const options = readReplicasOptions(argv)
  if (options.help) {
    io.out(HELP)
    return 0
  }
  const { orders, seed, faults, only, without, json } = options
  if (!json) {
    io.out(
      wrap(
        `Running ${orders} operations at three sites, each with its own process and database (faults: ${faults}, seed: ${seed}).`,
      ),
    )
  }
  const results: RunResult[] = []
  for (const mode of ['naive', 'holdfast'] as const) {
    if (only !== undefined && only !== mode) continue
    const missing = mode === 'holdfast' ? without : undefined
    results.push(await run({ mode, without: missing, orders, seed, faults, signal }))
  }
  const ok = isExpectedResult(results, faults !== 'none')
  if (json) io.out(`${JSON.stringify({ flow: 'replicas', runs: results.map(toJson), ok })}\n`)
  else
    io.out(
      flowReport(results, {
        anomalies: ANOMALIES,
        figures: FIGURES,
        ok,
        colour: io.colour,
        verbose: options.verbose,
        readNext: 'replicas/holdfast-site.ts',
      }),
    )
  return ok ? 0 : 1
}

/**
 * Returns true if the Holdfast run has no anomalies. If both versions ran with injected faults, the naive run
 * must also have at least one anomaly.
 */
function isExpectedResult(results: readonly RunResult[], faults: boolean): boolean {
  return results.every((result) =>
    result.mode === 'naive'
      ? !faults || results.length === 1 || totalAnomalies(result.anomalies) > 0
      : totalAnomalies(result.anomalies) === 0 && result.settledMs !== null,
  )
}

function toJson(result: RunResult): object {
  return { ...result, findings: result.findings.slice(0, 20) }
}

const FIGURES: readonly (readonly [string, (result: RunResult) => number | string])[] = [
  ['successful operations', (r) => r.answered],
  ['… while a site was down or disconnected', (r) => r.answeredWhileApart],
  ['… confirmed by two sites', (r) => r.confirmed],
  ['… with unknown staleness', (r) => r.staleUnknown],
  ['highest reported staleness', (r) => (r.staleMsMax === null ? '–' : `${r.staleMsMax} ms`)],
  ['failed operations', (r) => r.failed],
  ['operations interrupted by a kill', (r) => r.unanswered],
  ['sites killed', (r) => r.kills],
  ['network partitions', (r) => r.cuts],
  ['operations per second', (r) => r.operationsPerSecond.toFixed(0)],
  ['time to converge', (r) => (r.settledMs === null ? 'never' : `${r.settledMs.toFixed(0)} ms`)],
]
