import { dirname, resolve } from 'node:path'
import { HoldfastError } from 'holdfast/internal'
import { type Invocation, importModule, textValue } from 'holdfast/internal/cli'
import { withHost } from '../../hunt/host.ts'
import type { RecordedRace } from '../../hunt/race-file.ts'
import type { RaceOptions, RaceReport } from '../../race/index.ts'
import { withProject } from './with-project.ts'

const START_MS = 300_000
const SCHEDULES = 300

/** Runs a race test that `holdfast hunt` generated. Returns undefined if --only selects another test. */
export async function searchRecorded(
  file: string,
  options: RaceOptions,
  invocation: Invocation,
): Promise<{ readonly report: RaceReport; readonly databases: readonly string[] } | undefined> {
  const { recordedByHunt } = (await importModule(file)) as { recordedByHunt: RecordedRace }
  const { command, root, allow, entry, ...scenario } = recordedByHunt
  const name = scenario.actions.map((action) => action.name).join(' × ')
  if ((textValue(invocation, 'only') ?? name) !== name) return undefined
  return withProject(
    invocation,
    { command, allow, root: resolve(dirname(file), root) },
    async ({ project, signal }) => {
      await project.databases.save()
      invocation.io.err(
        `holdfast: starting ${command[0]} for ${entry.script}; this repeats its start-up, with any calls to other services\n`,
      )
      const verdict = await withHost(project, { entry, startMs: START_MS, signal }, (host) =>
        host.search({ scenario, options: { schedules: SCHEDULES, ...options } }),
      )
      signal.throwIfAborted()
      if (verdict.kind !== 'searched') throw new HoldfastError('HUNT_FAILED', { reason: verdict.reason })
      if (!verdict.isComplete && verdict.report.finding === undefined)
        throw new HoldfastError('HUNT_FAILED', {
          reason: 'the time expired before the likely schedules had run: raise --seconds',
        })
      return { report: verdict.report, databases: project.databases.names }
    },
  )
}
