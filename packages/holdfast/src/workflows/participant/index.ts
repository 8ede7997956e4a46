export type { ThriftClientTls } from '../../primitives/thrift/client-connection.ts'
export type { ConformanceCheck } from './conformance/checks.ts'
export { conformanceChecks } from './conformance/checks.ts'
export { ConformanceClient } from './conformance/client.ts'
export { type CheckResult, checkParticipant } from './conformance/run-checks.ts'
export type { RefusalDetails } from './errors.ts'
export { type HttpStep, type StepHandler, stepRoute } from './http/answer-step.ts'
export { type CallStepOptions, callStep } from './http/call-step.ts'
export { STEP_HEADERS, stepHeaders } from './http/wire.ts'
export {
  createParticipant,
  type Participant,
  type ParticipantOptions,
  type StepContext,
  type StepOutcome,
} from './participant.ts'
export type { StepCall, StepPhase } from './step.ts'
export { type CallThriftStepOptions, callThriftStep } from './thrift/call-thrift-step.ts'
