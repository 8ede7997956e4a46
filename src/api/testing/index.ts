// holdfast/internal/testing: fault injection for Holdfast's own tests, demo and benchmarks. Not public API.
export { failpoint } from '../../core/diagnostics/failpoint.ts'
export { failpointNames } from '../../core/diagnostics/failpoint-names.ts'
export { stepRoute } from '../../participant/http/answer-step.ts'
export type { Participant } from '../../participant/participant.ts'
export type { OwnScope } from '../../store/transaction/own-scope.ts'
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
