/** A worker of stress.fault.test.ts. SIGTERM stops it gracefully. */
import { holdfast, silentLog } from 'holdfast'
import { LONG_TTL_MS } from '#support/leases'
import { defineJobs } from './stress-jobs.ts'

const [url, ledger, owner, slots] = process.argv.slice(2) as [string, string, string, string?]
const hf = holdfast(url, { log: silentLog })
const options = { ttlMs: LONG_TTL_MS, ...(slots && { concurrency: Number(slots) }) }
const worker = hf.worker(Object.values(defineJobs(hf, ledger)), { owner, ...options })
process.once('SIGTERM', () => void worker.stop().then(() => process.exit()))
await worker.start()
console.log(JSON.stringify({ isStarted: true }))
