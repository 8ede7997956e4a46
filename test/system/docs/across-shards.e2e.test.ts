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

/** Follows the page's advice on two-phase commit. */
const TWO_PHASE = `import { createShards } from 'holdfast/shards'
import { createTwoPhase } from 'holdfast/two-phase'
import { add, eu, map, stores } from './bank.ts'

const across = createTwoPhase(eu, stores)
const shards = createShards(map, (_hf, name) => ({ work: name === map.home ? [across.recovery] : [] }))

async function transfer(idempotencyKey: string, from: string, to: string, amount: number) {
  const changeOf = async (customer: string, by: number) => ({ customer, by, store: (await shards.of(customer)).name })
  const changes = [await changeOf(from, -amount), await changeOf(to, amount)]
  changes.sort((a, b) => (a.customer < b.customer ? -1 : 1)) // opposite transfers would otherwise deadlock
  await across.once(
    { scope: from, idempotencyKey, input: { to, amount } },
    async (tx) => {
      for (const { store, customer, by } of changes) await add(tx[store]!, customer, by)
    },
    { only: [...new Set(changes.map(({ store }) => store))] },
  )
}

await shards.worker().start()
await Promise.all([
  transfer('third', 'eu-ada', 'us-grace', 10),
  transfer('third', 'eu-ada', 'us-grace', 10), // a repeated request
  transfer('fourth', 'us-grace', 'eu-ada', 3),
])
await shards.close()`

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
      const running = promisify(execFile)(process.execPath, [file], options)
      onTestFinished(() => void running.child.kill('SIGKILL'))
      return running
    }
    await run('two-phase.ts', TWO_PHASE)
    expect([await balanceIn(eu), await balanceIn(us)]).toEqual([63, 137])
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
    page: 'scaling/sharding',
    packages: ['pg'],
    env,
    afterwards,
  })
})
