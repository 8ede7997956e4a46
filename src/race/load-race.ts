import { fileURLToPath } from 'node:url'
import { HoldfastError } from '../core/errors.ts'
import { registerTsx } from '../core/register-tsx.ts'
import { messageOf, toInspectable } from '../core/thrown.ts'
import { exportedRaces } from './exported-races.ts'
import type { Race } from './race.ts'

/**
 * Imports a race from the file that exports it. Worker threads and worker processes call this.
 *
 * @throws RACE_MODULE_UNLOADABLE if the import fails or the file does not export a race with this name
 */
export async function loadRace(module: string, name: string): Promise<Race> {
  const path = fileURLToPath(module)
  if (/\.[cm]?ts$/.test(path)) await registerTsx(path)
  let races: readonly Race[]
  try {
    races = exportedRaces(await import(module))
  } catch (cause) {
    throw new HoldfastError(
      'RACE_MODULE_UNLOADABLE',
      {
        reason: `${path} cannot be loaded in a worker (${messageOf(cause)}): export the race as default from a file that needs no test runner, and import it in the test`,
      },
      { cause: toInspectable(cause) },
    )
  }
  const race = races.find((one) => one.name === name)
  if (race !== undefined) return race
  throw new HoldfastError('RACE_MODULE_UNLOADABLE', {
    reason: `${path} does not export the race "${name}", so workers cannot load it: add it to the default export`,
  })
}
