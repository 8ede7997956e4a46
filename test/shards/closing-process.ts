/** Runs a worker and a transaction until SIGTERM, and then has to exit by itself. Its argument is the connection string. */
import { holdfast, type OwnTransaction, silentLog } from 'holdfast'

const hf = holdfast(process.argv[2], { log: silentLog })
const job = hf.job('nothing', () => {})
await hf.worker([job]).start()
await job.run(undefined)
process.once('SIGTERM', () => hf.close())
async function stayOpen(tx: OwnTransaction): Promise<void> {
  await tx.query('select 1')
  console.log(JSON.stringify({ isStarted: true }))
  await new Promise(() => {})
}
hf.transaction(stayOpen, { timeoutMs: 3_600_000 }).catch(({ code }) => console.log(JSON.stringify({ code })))
