/** A worker that freezes permanently at a failpoint. */
import { writeSync } from 'node:fs'
import { failpoints } from '../../../src/api/testing/index.ts'
import { busyShop } from './busy-shop.ts'

const [url, library, failpoint, skip] = process.argv.slice(2) as [string, string, string, string]
function freeze(): void {
  writeSync(1, '"frozen"\n')
  process.kill(process.pid, 'SIGSTOP')
}
const isAtStart = ['work.takeover', 'lease.keeper.acquired'].includes(failpoint)
const arm = () => failpoints.arm(failpoint, freeze, { skip: Number(skip) })
if (isAtStart) arm()
await busyShop(url, library).worker.start()
if (!isAtStart) arm()
writeSync(1, '"started"\n')
