/** Release 0.1.0 can end a saga without running its `compensate`, so it must not open a migrated store. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { holdfast } from 'holdfast'
import { beforeAll, expect, it, onTestFinished } from 'vitest'
import { CACHE, extractRelease } from './previous-release.ts'
import { runIn } from './processes.ts'
import { DATABASES, emptyDatabase, runOn } from './stores.ts'
import { deployCommands } from './upgrade-steps.ts'

const COMMIT = '5347761bfe96ac5a98d993ae6df07d923c66fa9c'
const folder = join(CACHE, '0.1.0')

/** Prints `done` or the code of the error for each operation. Each gets a new `hf`, as if its process had just started. */
const PROGRAM = `import { holdfast, silentLog } from './packages/holdfast/src/index.ts'

const operations = {
  migrate: (hf) => hf.migrate(),
  start: (hf, booking) => booking.start(hf, undefined),
  cancel: (hf, booking) => booking.get('seat-1').cancel(),
  drain: (hf, booking) => hf.worker([booking]).drain(),
}
for (const name of process.argv.slice(2)) {
  const hf = holdfast(process.env.DATABASE_URL, { log: silentLog })
  const booking = hf.saga('booking', () => Promise.reject(new Error('sold out')))
  console.log(await operations[name](hf, booking).then(() => 'done', (error) => error.code ?? error))
  await hf.close()
}`

// Node runs the sources, with the dependencies of this checkout, so the release needs no build.
beforeAll(() => {
  extractRelease(COMMIT, folder, 'packages/holdfast')
  writeFileSync(join(folder, 'main.mjs'), PROGRAM)
})

it.each(DATABASES)(
  'release 0.1.0 leaves a saga with `compensate` on %s to the new release',
  async (database) => {
    const url = await emptyDatabase(database)
    async function runOld(operations: string): Promise<string[]> {
      const { code, out, all } = await runIn(folder, `node main.mjs ${operations}`, { DATABASE_URL: url })
      expect(code, all).toBe(0)
      return out.trim().split('\n')
    }
    expect(await runOld('migrate start drain')).toEqual(['done', 'done', 'done'])

    await runOn(url, 'new', deployCommands().join('\n'))
    const hf = holdfast(url)
    onTestFinished(() => hf.close())
    const released: string[] = []
    const booking = hf.saga('booking', (_s, _seat: string) => Promise.reject(new Error('sold out')), {
      compensate: (_tx, seat) => void released.push(seat),
    })
    await booking.start(hf, '12A', { id: 'seat-1' })

    expect(await runOld('start cancel drain')).toEqual(Array(3).fill('SCHEMA_VERSION_MISMATCH'))
    await hf.worker([booking]).drain()
    expect(released).toEqual(['12A'])
  },
)
