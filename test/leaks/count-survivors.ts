/** Runs one of `PATHS`, and prints how many objects each call has left in memory. */
import { setTimeout as sleep } from 'node:timers/promises'
import { queryObjects, setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { PATHS, type PathName } from './paths.ts'

const WARM_UP_CALLS = 400
const CALLS = 1_600
const CONCURRENCY = 16

const call = await PATHS[process.argv[2] as PathName](process.argv[3] as string)
let next = 0

await run(WARM_UP_CALLS)
const before = await countObjects()
await run(CALLS)
console.log(JSON.stringify(((await countObjects()) - before) / CALLS))
process.exit()

async function run(calls: number): Promise<void> {
  for (let done = 0; done < calls; done += CONCURRENCY)
    await Promise.all(Array.from({ length: CONCURRENCY }, () => call(next++)))
}

/** Collects garbage twice, because the finalizers of the first collection release further objects. */
async function countObjects(): Promise<number> {
  setFlagsFromString('--expose-gc')
  runInNewContext('gc')()
  await sleep(100)
  return queryObjects(Object, { format: 'count' })
}
