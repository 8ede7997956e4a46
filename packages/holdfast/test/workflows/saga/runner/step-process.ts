/**
 * A child process that runs the sagas of trip.ts. If `failpoint` is set, it kills or pauses itself there.
 * Prints a line for each saga that its runner drops from memory.
 */

import { openStoreAt, type StoreAt } from '../../../../../../test/support/store-at.ts'
import { armFailpointsFromEnv } from '../../../../src/api/testing/index.ts'
import { sagaRunner } from '../engine.ts'
import { askSaga, type TripServices, tickSaga, tripSaga } from '../trip.ts'

const {
  own,
  other,
  url,
  failpoint,
  ttlMs,
  ticks,
  parkDelayMs = 5,
} = JSON.parse(process.argv[2] as string) as {
  own: string
  other: string
  url?: string
  failpoint?: string
  ttlMs: number
  /** If true, also starts a recurring saga every second. */
  ticks?: boolean
  parkDelayMs?: number
}

const opened: StoreAt[] = []

function open(at: string) {
  // The timeout limits how long a paused process can hold locks.
  const one = openStoreAt(at, { max: 8, idle_in_transaction_session_timeout: 700 })
  opened.push(one)
  return one.store
}

const print = (line: object): void => void process.stdout.write(`${JSON.stringify(line)}\n`)
const services: TripServices = { own: open(own), other: open(other), url }
const silent = (): void => {}
const onLost = (text: string, fields?: Readonly<Record<string, unknown>>): void => {
  if (/dropped a saga from memory/.test(text))
    print({ lost: fields?.saga, code: (fields?.reason as { code?: string } | undefined)?.code })
}
armFailpointsFromEnv(failpoint)
const tick = tickSaga()
const runner = sagaRunner(services.own, {
  sagas: [tripSaga(services), tick, askSaga(services)],
  recurring: ticks ? [{ name: 'each second', cron: '* * * * * *', saga: tick }] : [],
  ttlMs,
  pollIntervalMs: 20,
  parkDelayMs,
  log: { debug: silent, info: silent, warn: onLost, error: onLost },
})
await runner.ready
print({ ready: true })

// Shut down without process.exit, so that all requests in flight can finish.
process.stdin.once('data', async () => {
  process.stdin.destroy()
  await runner.stop()
  for (const one of opened) await one[Symbol.asyncDispose]()
})
