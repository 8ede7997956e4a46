/** Runs one of `PATHS`, and prints how many objects each call has left in memory. */
import { text } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import { getHeapSnapshot, setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { PATHS, type PathName } from './paths.ts'

const WARM_UP_CALLS = 400
const CALLS = Number(process.argv[4])
const CONCURRENCY = 16
/** With more objects per call than this, the path is measured again. */
const SUSPICIOUS = 0.2
/** Workers delete and acknowledge the last events after the calls have returned. */
const SETTLE_MS = 1_000

const call = await PATHS[process.argv[2] as PathName](process.argv[3] as string)
let next = 0

await run(WARM_UP_CALLS)
let before = await countObjects()
let perCall = Infinity
// A leak shows in each round, whereas the objects of a background task that is running by chance show in only one.
for (let round = 0; round < 2 && perCall > SUSPICIOUS; round++) {
  await run(CALLS)
  const after = await countObjects()
  perCall = Math.min(perCall, (after - before) / CALLS)
  before = after
}
console.log(JSON.stringify(perCall))
process.exit()

async function run(calls: number): Promise<void> {
  for (let done = 0; done < calls; done += CONCURRENCY)
    await Promise.all(Array.from({ length: CONCURRENCY }, () => call(next++)))
}

/** Reads a heap snapshot, because `v8.queryObjects` misses Node's internal objects, which do not inherit from `Object`. */
async function countObjects(): Promise<number> {
  await sleep(SETTLE_MS)
  // The snapshot collects garbage too, but the finalizers of this first collection release further objects.
  setFlagsFromString('--expose-gc')
  runInNewContext('gc')()
  await sleep(100)
  const { snapshot, nodes } = JSON.parse(await text(getHeapSnapshot()))
  // Each node is a fixed number of integers, of which the first is its type.
  const {
    node_fields: fields,
    node_types: [types],
  } = snapshot.meta
  let count = 0
  for (let at = 0; at < nodes.length; at += fields.length)
    if (types[nodes[at]] === 'object' || types[nodes[at]] === 'closure') count++
  return count
}
