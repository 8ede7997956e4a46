import { differenceOf } from '../../race/oracle/difference.ts'
import { openPgBackend } from '../../race/postgres/pg-backend.ts'
import type { Race, ResolvedOptions } from '../../race/race.ts'
import { type Exploration, Explorer } from '../../race/search/explorer.ts'
import { ScheduleRunner } from '../../race/search/schedule-runner.ts'
import type { UnitResult, WorkUnit } from '../../race/search/work-unit.ts'

/**
 * Searches until a race changes the stored rows or the thrown errors. Stopping early leaves time for other
 * pairs of requests. For a full search, the user can run the generated race file.
 */
export async function exploreUntilFound(race: Race, options: ResolvedOptions): Promise<Exploration> {
  const names = Object.keys(race.definition.tasks)
  const limits = { ...options }
  class StoppingRunner extends ScheduleRunner {
    override async run(unit: WorkUnit): Promise<UnitResult> {
      const ran = await super.run(unit)
      if (ran.finding !== undefined && differenceOf(names, ran.finding)?.costly) limits.schedules = 0
      return ran
    }
  }
  const backend = await openPgBackend(race, options)
  try {
    return await new Explorer(
      race.name,
      names,
      limits,
      new StoppingRunner(race, options, backend),
      race.windows,
    ).run()
  } finally {
    await backend.end()
  }
}
