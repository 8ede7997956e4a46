/** Runs a saga, and is killed in its second step. */
import { holdfast } from 'holdfast'

const hf = holdfast(process.argv[2])
const checkout = hf.saga('checkout', async (s) => {
  await s.step('charge', () => {})
  await s.step('ship', () => process.kill(process.pid, 'SIGKILL'))
})
await hf.worker([checkout], { ttlMs: 3_000 }).drain()
