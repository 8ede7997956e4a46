/** A child process that runs random programs. If `failpoint` is set, it kills or pauses itself there. */

import { armFailpointsFromEnv } from 'holdfast/internal/testing'
import { LONG_TTL_MS } from '#support/leases'
import { toChild, toSaga } from './program.ts'
import { openPrograms, type ProgramAddresses } from './program-stores.ts'

export interface RunnerSettings {
  readonly version: number
  readonly failpoint?: string
  readonly owner?: string
  readonly ttlMs?: number
}

const given = JSON.parse(process.argv[2] as string) as ProgramAddresses & RunnerSettings
const { version, failpoint, owner, ttlMs = LONG_TTL_MS } = given

const stores = openPrograms(given)
armFailpointsFromEnv(failpoint)
const recovery = stores.twoPhase === undefined ? [] : [stores.twoPhase.recovery]
const worker = stores.own.worker([toSaga(stores, version), toChild(stores), ...recovery], {
  owner,
  ttlMs,
  pollIntervalMs: 25,
  parkDelayMs: 5,
  // This limit is longer than any wait for the database. An `s.step` that is still running after the limit
  // could be compensated twice.
  abandonTimeoutMs: 10_000,
  concurrency: 32,
})
await worker.start()
process.stdout.write('{"ready":true}\n')
