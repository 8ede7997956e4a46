export { failpoint, failpointSync } from '../core/failpoint.ts'
export { failpointNames } from '../core/failpoint-names.ts'
export {
  type ArmedFailpoint,
  type ArmOptions,
  armFailpointsFromEnv,
  type FailpointAction,
  FailpointError,
  failpoints,
} from './failpoints.ts'
export { type Fault, type FaultyBrokerOptions, faultyBroker } from './faulty-broker.ts'
export { checkGuardedWrites, checkLockSpans, type GuardedWrite, type LockSpan } from './lock-history.ts'
export { type ManualClock, manualClock } from './manual-clock.ts'
export { type MemoryBroker, memoryBroker, testMessage } from './memory-broker.ts'
export {
  assertMergeLaws,
  type BrokenLaw,
  brokenMergeLaw,
  brokenMergeRun,
  type FastCheckLike,
  type MergeRun,
  type RunStep,
} from './merge-laws.ts'
export { describeParticipantConformance } from './participant-conformance.ts'
export {
  isStopped,
  type KillerOptions,
  killAtRandom,
  type ProcessExit,
  spawnProcess,
  type TestProcess,
} from './process-killer.ts'
export { seededRandom } from './seeded-random.ts'
export { type Direction, type TcpProxy, type TcpProxyOptions, tcpProxy } from './tcp-proxy.ts'
export type { TestKit } from './test-kit.ts'
