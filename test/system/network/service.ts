/** Runs one workload as a process. It reads commands from standard input, and reports its health every second. */
import dns from 'node:dns'
import { createInterface } from 'node:readline'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Foreign } from '#support/foreign'
import { type Workload, workloads } from './workloads.ts'

export type Command =
  { readonly request: number } | { readonly moveNameTo: string } | { readonly run: 'warmUp' | 'fillPool' }

export interface Report {
  readonly done?: 'start' | 'warmUp' | 'fillPool'
  readonly health?: string
  readonly error?: string
}

const report = (line: Report) => process.stdout.write(`${JSON.stringify(line)}\n`)
console.log = console.info = console.error // some libraries log to standard output

let primary = process.env.PRIMARY_ADDRESS
const lookup: Foreign = dns.lookup
Object.assign(dns, {
  lookup: (name: string, ...rest: unknown[]) => lookup(name === 'primary.test' ? primary : name, ...rest),
})

const [name, ...given] = JSON.parse(process.argv[2] as string)
const workload: Workload = await (workloads as Foreign)[name](...given)
const worker = workload.hf.worker(workload.work)
await worker.start()
report({ done: 'start' })
setInterval(() => report({ health: worker.health().state }), 1_000)

for await (const line of createInterface(process.stdin)) {
  const command: Command = JSON.parse(line)
  if ('request' in command) void repeatUntilAccepted(command.request)
  else if ('moveNameTo' in command) primary = command.moveNameTo
  else void Promise.resolve(workload[command.run]?.()).then(() => report({ done: command.run }))
}
process.exit()

async function repeatUntilAccepted(n: number): Promise<unknown> {
  for (;;) {
    try {
      return await workload.request?.(n)
    } catch (error) {
      report({ error: String(error) })
      await sleep(1_000)
    }
  }
}
