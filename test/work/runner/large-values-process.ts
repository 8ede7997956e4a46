/** A worker of large-values.fault.test.ts. It runs until no work is due. */
import { holdfast, silentLog } from 'holdfast'
import { defineLargeWork } from './large-work.ts'

const hf = holdfast(process.argv[2] as string, { log: silentLog })
await hf.worker(Object.values(defineLargeWork(hf))).drain({ timeoutMs: 300_000 })
await hf.close()
