import { dirname, resolve } from 'node:path'
import { HoldfastError } from 'holdfast/internal'
import { type Invocation, importModule, textValue } from 'holdfast/internal/cli'
import { CRASH } from '../../hunt/plan/crash-suspects.ts'
import { withoutSecrets, withSecrets } from '../../hunt/record/secrets.ts'
import type { Searched } from '../../hunt/search/agenda.ts'
import { repeatCrash } from '../../hunt/search/crash-finding.ts'
import { type Accepted, readAccepted } from '../../hunt/search/findings/accepted.ts'
import { entriesOf, fails } from '../../hunt/search/findings/entries.ts'
import { findingsIn, type HuntFinding, huntFindingOf } from '../../hunt/search/findings/finding.ts'
import { identify, originOf } from '../../hunt/search/findings/identity.ts'
import type { RecordedRace } from '../../hunt/search/findings/race-file.ts'
import { isNote } from '../../hunt/search/findings/rank.ts'
import { remedyOf } from '../../hunt/search/findings/wording.ts'
import { localSecrets, startingText, withHost } from '../../hunt/search/host.ts'
import type { RaceOptions, RaceReport } from '../../race/index.ts'
import { withProject } from './with-project.ts'

/** The result of a regression test that `holdfast hunt` generated for a request that a crash leaves half done. */
export interface CrashResult {
  readonly file: string
  readonly name: string
  readonly finding: HuntFinding | undefined
}

const START_MS = 300_000
const SCHEDULES = 300

/** Runs a race test that `holdfast hunt` generated. Returns undefined if --only selects another test. */
export async function searchRecorded(
  file: string,
  options: RaceOptions,
  invocation: Invocation,
): Promise<{ readonly file: string; readonly report: RaceReport } | CrashResult | undefined> {
  const { recordedByHunt } = (await importModule(file)) as { recordedByHunt: RecordedRace }
  const { command, serve, isTemporary, root: relativeRoot, allow, entry, ...scenario } = recordedByHunt
  const names = scenario.actions.map((action) => action.name)
  const name = ('sessions' in scenario ? [names[0], CRASH] : names).join(' × ')
  if ((textValue(invocation, 'only') ?? name) !== name) return undefined
  const root = resolve(dirname(file), relativeRoot)
  const accepted = readAccepted(dirname(file))
  return withProject(
    invocation,
    {
      ...withSecrets({ command, serve }, localSecrets({ env: process.env, root })),
      allow,
      root,
      isTemporary,
    },
    async ({ project, signal }) => {
      project.progress(startingText(entry))
      const probe = scenario.actions[0].request
      const start = { entry, probe, startMs: START_MS, signal }
      if ('sessions' in scenario) {
        const finding = await withHost(project, start, (host) => repeatCrash(scenario, root, host)).finally(
          () => signal.throwIfAborted(),
        )
        return { file, name, finding: finding && accepted.has(finding.id) ? undefined : finding }
      }
      const verdict = await withHost(project, start, async (host) => {
        const filled = host.isAlive ? withSecrets(scenario, host.secrets) : scenario
        const searched = await host.search({
          scenario: filled,
          depth: 'schedules',
          options: { schedules: SCHEDULES, ...options },
        })
        return withoutSecrets(searched, host.secrets)
      })
      signal.throwIfAborted()
      if (verdict.kind !== 'searched') throw new HoldfastError('HUNT_FAILED', { reason: verdict.reason })
      const report = withRacesOnly(verdict, root, accepted)
      if (!verdict.isComplete && report.finding === undefined)
        throw new HoldfastError('HUNT_FAILED', {
          reason: 'the time expired before the likely schedules had run: raise --seconds',
        })
      return { file, report: { ...report, notes: [...report.notes, ...verdict.ignored] } }
    },
  )
}

/** Moves accepted and harmless findings to the report's notes, so that only findings that would fail a hunt remain. */
function withRacesOnly(
  { scenario, calls, catalog, ...verdict }: Searched,
  root: string,
  accepted: Accepted,
): RaceReport {
  const report = verdict.report as RaceReport
  const all = identify(findingsIn(report), originOf(scenario, calls, root))
  const entries = entriesOf(
    all.map((one) => huntFindingOf(one, scenario, calls, catalog, root)),
    accepted,
  )
  const notes = entries
    .filter((entry) => !fails(entry))
    .map(
      ({ finding: { id, rank, difference } }) =>
        `${difference} (${accepted.has(id) ? `accepted: ${accepted.get(id)}` : rank})`,
    )
  const failing = entries.filter(fails).flatMap(({ ids }) => ids)
  const [finding, ...others] = all
    .filter(({ id, rank }) => failing.includes(id) && !isNote(rank))
    .map((one) => ({
      ...one.finding,
      remedy: remedyOf(one, calls[0]?.name !== calls[1]?.name, catalog, one.finding.remedies),
    }))
  const ok = finding === undefined && report.untested.length === 0
  return { ...report, finding, others, ok, notes: [...report.notes, ...notes] }
}
