// holdfast/http: routes and headers that make HTTP requests safe to repeat.

export { fulfilsIfMatch, type IfMatch, parseIfMatch, toEtag } from '../../concurrency/optimistic/etag.ts'
export { fencingHeader, readFencingHeader } from '../../primitives/fence/http.ts'
export type { HttpStep } from '../../workflows/participant/http/answer-step.ts'
export { type CallStepOptions, callStep } from '../../workflows/participant/http/call-step.ts'
export type { StepContext } from '../../workflows/participant/participant.ts'
export { type IdempotentOptions, idempotent } from '../http/idempotent.ts'
export { sagaStep } from '../http/saga-step.ts'
export { toNodeHandler } from '../http/to-node-handler.ts'
