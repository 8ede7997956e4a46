/** A worker of invalid-requests.fault.test.ts. It runs until no work is due. */
import { holdfast, silentLog } from 'holdfast'
import { z } from 'zod'

const hf = holdfast(process.argv[2] as string, { log: silentLog })
const Row = z.object({ sku: z.string(), name: z.string(), cents: z.number(), stock: z.number() })
const Text = z.string().refine((text) => {
  const hoard = []
  while (text.startsWith('deadly')) hoard.push(Array(1_000_000).fill(0.5))
  return true
})
const load = hf.job('load', (rows) => rows.length, { schema: z.array(Row) })
const index = hf.job('index', (text) => text.length, { schema: Text })
await hf.worker([load, index]).drain({ timeoutMs: 300_000 })
await hf.close()
