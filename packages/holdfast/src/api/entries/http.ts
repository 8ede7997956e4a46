// holdfast/http: routes and headers that make HTTP requests safe to repeat.

export { fulfilsIfMatch, type IfMatch, parseIfMatch, toEtag } from '../../concurrency/optimistic/etag.ts'
export type { HttpStep } from '../../participant/http/answer-step.ts'
export { type CallStepOptions, callStep } from '../../participant/http/call-step.ts'
export type { StepContext } from '../../participant/participant.ts'
export { fencingHeader, readFencingHeader } from '../../primitives/fence/http.ts'
export { type IdempotentOptions, idempotent } from '../http/idempotent.ts'
export { sagaStep } from '../http/saga-step.ts'
export { toNodeHandler } from '../http/to-node-handler.ts'
