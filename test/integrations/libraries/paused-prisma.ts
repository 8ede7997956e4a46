/** Runs one job, whose first transaction waits to be paused. */
import { silentLog } from 'holdfast'
import type { Foreign } from '#support/foreign'
import { connect } from './setups.ts'

const [version, url, option] = process.argv.slice(2) as [string, string, string]
const on = await connect({ version, name: 'prisma', driver: 'pg' }, url, 5, ({ root }) => ({
  log: silentLog,
  ...(option !== 'no option' && { transaction: (work: Foreign) => root.$transaction(work) }),
}))
const say = (event: string) => console.log(JSON.stringify({ event }))

let runs = 0
async function credit(tx: Foreign): Promise<void> {
  await tx.item.create({ data: { id: ++runs } })
  if (runs > 1) return
  say('inside')
  await new Promise(() => {})
}
const job = on.hf.job('credit', (_, { transaction }) => transaction('credit', credit, { timeoutMs: 1_000 }))
await on.hf.worker([job], { ttlMs: 60_000 }).start()
await job.run(undefined)
say('completed')
await on[Symbol.asyncDispose]()
