/**
 * A child process that runs the sagas of trip.ts. If `failpoint` is set, it kills or pauses itself there.
 * Prints a line for each saga that its worker drops from memory.
 */

import { armFailpointsFromEnv } from 'holdfast/internal/testing'
import { LONG_TTL_MS } from '#support/leases'
import { openTrips, type TripSettings } from './trip.ts'

export interface ProcessSettings {
  readonly failpoint?: string
  readonly ttlMs?: number
  /** If true, also runs a schedule every second. */
  readonly ticks?: boolean
  readonly parkDelayMs?: number
}

const given = JSON.parse(process.argv[2] as string) as TripSettings & ProcessSettings
const { failpoint, ttlMs = LONG_TTL_MS, parkDelayMs = 5 } = given

const print = (line: object): void => void process.stdout.write(`${JSON.stringify(line)}\n`)
const silent = (): void => {}
const onLost = (text: string, fields?: Readonly<Record<string, unknown>>): void => {
  if (/dropped a saga from memory/.test(text))
    print({ lost: fields?.saga, code: (fields?.reason as { code?: string } | undefined)?.code })
}
// The timeout limits how long a paused process can hold locks.
const limited = (address: string) =>
  address.startsWith('postgres') ? `${address}?idle_in_transaction_session_timeout=700` : address
const { hf, trip, ask, ticks, close } = openTrips(
  { ...given, own: limited(given.own), other: limited(given.other) },
  { debug: silent, info: silent, warn: onLost, error: onLost },
)
armFailpointsFromEnv(failpoint)
const options = { owner: 'child', ttlMs, pollIntervalMs: 20, parkDelayMs }
await hf.worker([trip, ask, ...(given.ticks ? [ticks] : [])], options).start()
print({ ready: true })

// Shut down without process.exit, so that all requests in flight can finish.
process.stdin.once('data', async () => {
  process.stdin.destroy()
  await close()
})
