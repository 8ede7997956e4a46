/** One process that takes turns on a lock. Its arguments are the engine and its address. */
import { setTimeout as sleep } from 'node:timers/promises'
import { type Engine, implementationsOf } from './implementations.ts'

export interface Order {
  readonly system: string
  readonly durationMs: number
}

/** Milliseconds on a clock that all processes of the machine share. */
export type Hold = readonly [askedAtMs: number, fromMs: number, untilMs: number]

const WORK_MS = 2
const nowMs = () => Number(process.hrtime.bigint()) / 1e6

const implementations = await implementationsOf(process.argv[2] as Engine, process.argv[3] as string)
process.on('disconnect', () => process.exit())
process.on('message', async ({ system, durationMs }: Order) => {
  const implementation = implementations.find((one) => one.system === system)
  const holds: Hold[] = []
  for (const endMs = nowMs() + durationMs; implementation !== undefined && nowMs() < endMs;) {
    const askedAtMs = nowMs()
    await implementation.hold('contended', async () => {
      const fromMs = nowMs()
      await sleep(WORK_MS)
      holds.push([askedAtMs, fromMs, nowMs()])
    })
  }
  process.send?.(holds)
})
process.send?.([])
