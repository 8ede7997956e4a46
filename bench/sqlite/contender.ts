/** Runs one system on a new file, prints a `Measured` as JSON, and exits. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { CASES, type Run } from './systems.ts'

export interface Measured {
  readonly perSecond: number
  readonly cpuUs: number
  readonly lost: number
  readonly duplicated: number
}

const [metric = '', system = '', given] = process.argv.slice(2)
const count = Number(given)
/** The items that run before the measurement begins, while Node compiles the code. */
const warmUp = Math.ceil(count / 3)
const folder = mkdtempSync(join(tmpdir(), 'holdfast-bench-'))
const file = join(folder, 'bench.db')
const observer = new DatabaseSync(file)
observer.exec('pragma journal_mode = wal; create table effect (n integer, step integer)')

const readClocks = () => ({ ms: performance.now(), ...process.cpuUsage() })
const finished = Promise.withResolvers<typeof start>()
let start = readClocks()
let done = 0
const run = CASES[metric]?.[system] as Run
const numbers = Array.from({ length: count }, (_, n) => n)
const stop = await run(file, numbers, () => {
  done += 1
  if (done === warmUp) start = readClocks()
  if (done === count) finished.resolve(readClocks())
})
const end = await finished.promise
await stop()

const rows = observer
  .prepare(
    'select count(distinct n) as items, count(*) - count(distinct 3 * n + step) as surplus from effect',
  )
  .get()
const measured: Measured = {
  perSecond: (1_000 * (count - warmUp)) / (end.ms - start.ms),
  cpuUs: (end.user + end.system - start.user - start.system) / (count - warmUp),
  lost: count - Number(rows?.items),
  duplicated: Number(rows?.surplus),
}
observer.close()
rmSync(folder, { recursive: true })
console.log(JSON.stringify(measured))
