/** Validation for local, HTTP and Thrift step calls. */
import * as v from 'valibot'
import { isSchema } from '../core/validation/arguments.ts'
import {
  abortSignal,
  count,
  durationMs,
  type EntriesOf,
  flag,
  oneOf,
  resolveOptions,
  storedName,
  storedToken,
  valueThat,
} from '../core/validation/option-schemas.ts'
import { SAGA_MAX, STEP_MAX, STEP_PHASES, type StepCall } from './step.ts'

const Call = v.object({
  saga: storedName(SAGA_MAX),
  step: storedName(STEP_MAX),
  phase: oneOf(...STEP_PHASES),
  epoch: storedToken,
  applied: v.optional(flag),
} satisfies EntriesOf<StepCall>)

/** @throws CONFIG_INVALID */
export function checkStepCall(subject: string, call: StepCall): void {
  resolveOptions(subject, Call, call)
}

export const standardSchemaOption = valueThat('a Standard Schema', (value) => isSchema('', value) === true)

/** The options that `callStep` and `callThriftStep` have in common. */
export const remoteCallEntries = {
  ...Call.entries,
  input: v.optional(v.unknown(), null),
  schema: v.optional(standardSchemaOption),
  signal: v.optional(abortSignal),
  timeoutMs: v.optional(durationMs(), 30_000),
  maxPayloadBytes: v.optional(count(1, 1_000_000_000), 2_000_000),
}
