// holdfast/internal/testing: fault injection for Holdfast's own tests, demo and benchmarks. Not public API.
export { failpoint } from '../../core/diagnostics/failpoint.ts'
export { failpointNames } from '../../core/diagnostics/failpoint-names.ts'
export type { OwnScope } from '../../store/transaction/own-scope.ts'
export { stepRoute } from '../../workflows/participant/http/answer-step.ts'
export type { Participant } from '../../workflows/participant/participant.ts'
export { barrierOf } from '../barriers.ts'
export { internalsOf } from '../internals.ts'
export {
  type ArmedFailpoint,
  type ArmOptions,
  armFailpointsFromEnv,
  type FailpointAction,
  failpoints,
} from './failpoints.ts'
export { type Fault, type FaultyBrokerOptions, faultyBroker } from './faulty-broker.ts'
export { type MemoryBroker, memoryBroker, testMessage } from './memory-broker.ts'
export { seededRandom } from './seeded-random.ts'
