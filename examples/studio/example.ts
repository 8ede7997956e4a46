import { createStudio } from 'holdfast/admin'
import { startPostgres } from '#support/postgres-server'
import { openRunFolder } from '#support/run-folder'
import { listen } from '../../test/studio/http.ts'
import { startBadNight } from './bad-night.ts'
import { startBusyJobs } from './busy-jobs.ts'

/** Serves the studio for a temporary database, which is deleted when the process exits. */
export async function startExample(port = 0) {
  const folder = openRunFolder()
  process.once('exit', () => folder.remove())
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.once(signal, () => process.exit(0))
  const postgres = await startPostgres()
  console.log(`Started ${postgres.description}`)

  // The example causes failures on purpose. Hundreds of log lines about them would hide the studio's URL.
  const log = { warn: console.warn, error: console.error }
  console.warn = console.error = () => {}
  const { hf, bank, orders } = await startBadNight(postgres.url)
  await startBusyJobs(postgres.url)
  // The data is invented and the port is on loopback, so the example has no login.
  const handler = createStudio(hf, {
    authorize: () => 'demo',
    participants: { shop: hf, bank: bank.hf },
    log,
  })
  const { url } = await listen(handler, port)
  return { url, orders, storeUrl: postgres.url }
}
