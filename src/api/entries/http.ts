// holdfast/http: routes and headers that make HTTP requests safe to repeat.

export { fulfilsIfMatch, type IfMatch, parseIfMatch, toEtag } from '../../concurrency/optimistic/etag.ts'
export type { HttpStep, StepHandler } from '../../participant/http/answer-step.ts'
export { type CallStepOptions, callStep } from '../../participant/http/call-step.ts'
export type { StepContext, StepOutcome } from '../../participant/participant.ts'
export type { StepPhase } from '../../participant/step.ts'
export { fencingHeader, readFencingHeader } from '../../primitives/fence/http.ts'
export { type IdempotentOptions, idempotent } from '../http/idempotent.ts'
export { sagaStep } from '../http/saga-step.ts'
export { toNodeHandler } from '../http/to-node-handler.ts'
