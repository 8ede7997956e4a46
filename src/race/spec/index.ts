export { parseSpec } from './parse.ts'
export { runSpec, type SpecRun, type SpecRunOptions } from './run-spec.ts'
export type { Spec } from './spec.ts'
export type { SpecClient } from './spec-connection.ts'
