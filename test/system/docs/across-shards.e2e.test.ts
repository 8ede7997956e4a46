/** @module-tag slow */
import { execFile } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { promisify } from 'node:util'
import { expect, it, onTestFinished } from 'vitest'
import type { TempFolder } from '#support/files'
import { startPostgres } from '#support/postgres-server'
import { until } from '#support/wait'
import { query } from '../../shards/client.ts'
import { followGuide } from './follow-guide.ts'

const REQUEST = `import { shards, startTransfer } from './transfers.ts'
for (let i = 0; i < 2; i++) await startTransfer('during an outage', 'eu-ada', 'us-grace', 7)
await startTransfer('within a store', 'eu-ada', 'eu-ada', 1)
await shards.close()`

/** A new process, which has not seen the recipient's key. */
const WORKER = `import { shards } from './transfers.ts'
await shards.worker().start()
const { transfer } = await shards.of('eu-ada')
for (const id of ['during an outage', 'within a store']) await transfer.get('eu-ada/' + id).result()
await shards.close()`

it('prints the output that the page shows, and its saga outlasts an outage of the other store', async () => {
  await using eu = await startPostgres()
  await using us = await startPostgres()
  const env = { EU_URL: eu.url, US_URL: us.url }
  const balanceIn = async ({ url }: typeof eu) =>
    (await query<{ balance: number }>(url, 'select balance from account'))[0]?.balance

  async function afterwards(folder: TempFolder): Promise<void> {
    function run(file: string, text: string) {
      writeFileSync(folder.file(file), text)
      const options = { cwd: folder.path, env: { ...process.env, ...env } }
      const running = promisify(execFile)(process.execPath, ['--import', 'tsx', file], options)
      onTestFinished(() => void running.child.kill('SIGKILL'))
      return running
    }
    await run('request.ts', REQUEST)
    await us.crash()
    const worker = run('worker.ts', WORKER)
    const failedCredit =
      "select from holdfast.holdfast_work_call where step = 'credit' and outcome is null and error is not null"
    const restarted = until(async () => (await query(eu.url, failedCredit)).length > 0).then(us.start)
    await Promise.all([worker, restarted])
    expect([await balanceIn(eu), await balanceIn(us)]).toEqual([63 - 7, 137 + 7])
  }
  await followGuide({
    page: 'outgrowing-one-database',
    section: 'explanation',
    packages: ['pg'],
    env,
    afterwards,
  })
})
