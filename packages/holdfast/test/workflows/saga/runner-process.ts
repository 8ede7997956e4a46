/** A child process that runs random programs. If `failpoint` is set, it kills or pauses itself there. */

import { startRecovery } from '#support/on-store'
import { armFailpointsFromEnv } from '../../../src/api/testing/index.ts'
import { sagaRunner } from './engine.ts'
import { toChild, toSaga } from './program.ts'
import { openPrograms } from './program-stores.ts'

const { own, other, failpoint, version, ttlMs } = JSON.parse(process.argv[2] as string) as {
  own: string
  other: string
  failpoint?: string
  version: number
  ttlMs?: number
}

const stores = openPrograms({ own, other })
armFailpointsFromEnv(failpoint)
if (stores.twoPhase !== undefined)
  startRecovery(stores.twoPhase, { intervalMs: 200, inDoubtTimeoutMs: 2_000 })
const runner = sagaRunner(stores.own, {
  sagas: [toSaga(stores, version), toChild(stores)],
  // Two-phase steps need a longer lease: they lock the SQLite file during PREPARE, which delays renewals.
  ttlMs: ttlMs ?? (stores.twoPhase === undefined ? 1_000 : 2_000),
  pollIntervalMs: 25,
  parkDelayMs: 5,
  // This limit is longer than any wait for the database. An `s.step` that is still running after the limit
  // could be compensated twice.
  abandonTimeoutMs: 10_000,
  concurrency: 32,
})
await runner.ready
process.stdout.write('{"ready":true}\n')
process.stdin.once('data', async () => {
  await runner.stop()
  process.exit(0)
})
