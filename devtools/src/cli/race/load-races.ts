import { importModule, usageError } from 'holdfast/internal/cli'
import { exportedRaces } from '../../race/exported-races.ts'
import type { Race } from '../../race/index.ts'
import { installVirtualGlobals } from '../../race/sandbox/virtual-globals.ts'
import { watchLoading } from '../../race/scheduler/watchdog.ts'

/**
 * Imports a file and returns its race tests.
 * @throws CliError if the file cannot be imported or does not export a race test
 */
export async function loadRaces(path: string, spinTimeoutMs?: number): Promise<Race[]> {
  // Patch timers, clocks and random functions first, so that the test file cannot capture the originals. The
  // patches stay until the process exits.
  installVirtualGlobals()
  const races = exportedRaces(await watchLoading(path, () => importModule(path), spinTimeoutMs))
  if (races.length === 0) {
    throw usageError(
      `${path} does not export a race: its default export must be defineRace(…) from holdfast-devtools, or an array of races`,
    )
  }
  return [...races]
}
