/** A deploy is rolled back while jobs are throttled, which the previous release does not know of. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import type { Release } from './previous-release.ts'
import { projectWith, runIn } from './processes.ts'
import { DATABASES, oldStore } from './stores.ts'

const USERS = 250

/** Prints how many reminders it has sent, and how many are throttled afterwards. */
const PROGRAM = `
  import { holdfast, silentLog } from 'holdfast'

  const url = process.env.DATABASE_URL
  const hf = holdfast(url, { log: silentLog })
  const [limit, starts] = process.argv.slice(2).map(Number)
  let sent = 0
  const remind = hf.job('remind', () => void sent++, { key: String, ratePerKey: { limit, perMs: 86_400_000 } })
  for (let n = 0; n < starts; n++)
    await remind.startMany(hf, Array.from({ length: ${USERS} }, (_, input) => ({ input })))
  await hf.worker([remind]).drain({ timeoutMs: 120_000 })
  const work = url.startsWith('sqlite') ? 'holdfast_work' : 'holdfast.holdfast_work'
  const throttled = await hf.transaction((tx) =>
    tx.query('select id from ' + work + ' where is_ready = 2 and ended_at_ms is null'))
  console.log(sent + ' sent, ' + throttled.length + ' throttled')
  await hf.close()`

it.each(DATABASES)('runs throttled jobs after a rollback, on %s', async (database) => {
  const store = await oldStore(database)
  await store.upgrade()
  async function run(
    release: Release,
    { limit, starts }: Record<'limit' | 'starts', number>,
  ): Promise<string> {
    const folder = projectWith(release)
    writeFileSync(join(folder, 'remind.mjs'), PROGRAM)
    return (await runIn(folder, `exec node remind.mjs ${limit} ${starts}`, { DATABASE_URL: store.url })).all
  }
  expect(await run('new', { limit: 1, starts: 2 })).toContain(`${USERS} sent, ${USERS} throttled`)
  expect(await run('old', { limit: 2, starts: 0 })).toContain(`${USERS} sent, 0 throttled`)
})
