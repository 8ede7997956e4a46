/** A worker that holds the job "item" until it is killed. */
import { holdfast, silentLog } from 'holdfast'

const hf = holdfast(process.argv[2] as string, { log: silentLog })
const mail = hf.job('mail', (_: string) => {
  console.log(JSON.stringify({ event: 'running' }))
  return new Promise(() => {})
})
await hf.worker([mail], { owner: 'crashing' }).start()
// An idle worker holds a job from the start if its own process has started it.
await mail.start(hf, 'item')
