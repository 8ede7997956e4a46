/** A worker of hurried-sagas.fault.test.ts. */
import { holdfast, silentLog } from 'holdfast'
import { defineHurried } from './hurried-sagas.ts'

const hf = holdfast(process.argv[2] as string, { log: silentLog })
const careless = hf.saga('careless', async (s) => {
  await s.step('mail', () => Promise.reject(Object.assign(new Error('550'), { final: true }))).catch(() => {})
  await s.step('forget', () => void Promise.reject(new Error('nobody handles this')))
})
await hf.worker([...defineHurried(hf), hf.job('ping', () => 'pong'), careless]).start()
process.stdout.write('{"ready":true}\n')
