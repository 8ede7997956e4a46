/** A test process that has skipped a day, and whose worker is still running. */
import { holdfast, silentLog } from 'holdfast'
import { advance } from 'holdfast/testing'

const hf = holdfast(process.argv[2] as string, { log: silentLog })
const worker = hf.worker([hf.job('reminder', () => {})])
await worker.start()
await advance(worker, 86_400_000)
console.log(JSON.stringify({ event: 'advanced' }))
