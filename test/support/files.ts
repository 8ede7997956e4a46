import { mkdtempSync, readFileSync, rmSync, statfsSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

export interface TempFolder extends Disposable {
  readonly path: string
  /** Path of a file in the folder. */
  file(name: string): string
  remove(): void
}

/** Makes an empty folder outside the repository: `using folder = tempFolder()` removes it at the end. */
export function tempFolder(name = 'test'): TempFolder {
  const path = mkdtempSync(join(temporary(), `holdfast-${name}-${process.pid}-`))
  const remove = () => rmSync(path, { recursive: true, force: true, maxRetries: 5 })
  return { path, file: (name) => join(path, name), remove, [Symbol.dispose]: remove }
}

/** Many times the size of all databases of a run. */
const ROOM_BYTES = 4 * 2 ** 30

/**
 * The folder of the run, which is removed even if the run is interrupted. It is in memory if there is enough, unless TMPDIR
 * is set. The tests create and remove hundreds of databases, whose data has to survive processes but not a power failure, so
 * a disk would only cost time. Tests also start programs from there, which some systems forbid.
 */
function temporary(): string {
  const ofRun = process.env[RUN_FOLDER]
  if (ofRun !== undefined) return ofRun
  return process.env.TMPDIR === undefined && isRoomy(MEMORY) ? MEMORY : tmpdir()
}

/** The environment variable with the folder that all processes of one test run share. */
export const RUN_FOLDER = 'HOLDFAST_TEST_RUN_FOLDER'

const MEMORY = '/dev/shm'

function isRoomy(path: string): boolean {
  try {
    const { bavail, bsize } = statfsSync(path)
    const mount = readFileSync('/proc/mounts', 'utf8')
      .split('\n')
      .map((line) => line.split(' '))
      .findLast(([, at]) => at === path)
    return (
      mount !== undefined &&
      !mount[3]?.split(',').includes('noexec') &&
      bavail * bsize >= ROOM_BYTES &&
      process.availableMemory() >= ROOM_BYTES
    )
  } catch {
    return false // another operating system
  }
}
