/** Generates `count` ids from a state file (default: until killed). Prints each id before taking the next. */

import { createIdGenerator } from '../../src/api/ids.ts'
import { failpoints } from '../../src/api/testing/index.ts'
import { feistel } from '../../src/id/feistel.ts'
import { fileCounter } from '../../src/id/file-counter.ts'

const { path, count, blockSize, killAt, hold } = JSON.parse(process.argv[2] as string) as {
  path: string
  count?: number
  blockSize: number
  killAt?: string
  /** Keeps the process running after the last id, so that it still owns the file. */
  hold?: boolean
}
const print = (line: object): Promise<unknown> =>
  new Promise((resolve) => process.stdout.write(`${JSON.stringify(line)}\n`, resolve))

if (killAt !== undefined) failpoints.arm(killAt, 'kill', { skip: 2 })
const ids = createIdGenerator(fileCounter(path), { instance: 3, permutation: feistel('public'), blockSize })
try {
  for (let i = 0; i < (count ?? Number.POSITIVE_INFINITY); i++) await print({ id: `${await ids.next()}` })
  if (hold) setInterval(() => {}, 60_000)
} catch (error) {
  await print({ refused: (error as { code: string }).code })
}
