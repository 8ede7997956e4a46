/** A worker of the application. It reads commands from its input, and answers each when it is done. */
import { createInterface } from 'node:readline'
import { openService } from './application.ts'

export type WorkerCommand = keyof typeof commands

process.setSourceMapsEnabled(false) // mapping the stack of each expected error is slow
const print = (message: string, fields?: Record<string, unknown>) =>
  console.error(message, (fields?.err as Error | undefined)?.message ?? '')
const { worker, encoder } = openService(JSON.parse(process.argv[2] as string), {
  debug() {},
  info() {},
  warn: print,
  error: print,
})
const commands = {
  start: () => Promise.all([worker.start(), encoder.start()]),
  stop: () => Promise.all([worker, encoder].map((one) => one.stop({ drainTimeoutMs: 200 }))),
  drain: () => worker.drain({ timeoutMs: 1_500 }),
}
for await (const line of createInterface({ input: process.stdin })) {
  const { number, command } = JSON.parse(line) as { number: number; command: WorkerCommand }
  const slow = setInterval(
    () => console.error(Object.entries(worker.health().parts).filter(([, { state }]) => state !== 'working')),
    29_000,
  )
  await commands[command]()
  clearInterval(slow)
  console.log(JSON.stringify({ number }))
}
