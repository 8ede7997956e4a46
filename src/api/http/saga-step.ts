import * as v from 'valibot'
import { checkArguments, isObject } from '../../core/validation/arguments.ts'
import {
  count,
  durationMs,
  type EntriesOf,
  functionOf,
  resolveOptions,
  storedName,
} from '../../core/validation/option-schemas.ts'
import { standardSchemaOption } from '../../participant/call-options.ts'
import { type HttpStep, stepRoute } from '../../participant/http/answer-step.ts'
import { STEP_MAX, STEP_PHASES } from '../../participant/step.ts'
import { turnsOfRequests } from '../../primitives/callback/run-application-code.ts'
import { isolation } from '../../store/transaction/transaction-options.ts'
import { barrierOf, stepRetentionMs } from '../barriers.ts'
import type { Holdfast } from '../holdfast.ts'
import { internalsOf } from '../internals.ts'

const Options = v.object({
  step: v.optional(storedName(STEP_MAX)),
  schema: v.optional(standardSchemaOption),
  do: v.optional(functionOf()),
  compensate: v.optional(functionOf()),
  try: v.optional(functionOf()),
  confirm: v.optional(functionOf()),
  cancel: v.optional(functionOf()),
  maxPayloadBytes: v.optional(count(1, 100_000_000)),
  timeoutMs: v.optional(durationMs()),
  isolation: v.optional(isolation),
  retentionMs: stepRetentionMs,
} satisfies EntriesOf<HttpStep>)

/**
 * Returns a route that serves one step of the sagas of another service, which call it with `s.http`. Each
 * phase runs in a transaction of your library, and takes effect at most once. A duplicate receives the stored
 * result. A step that arrives after its compensation is rejected, and so is a call from a stale worker.
 *
 * To refuse the step, throw `new HoldfastError('STEP_REFUSED', { reason })`. After other errors, the saga
 * retries.
 *
 * Workers delete the records of steps after `retentionMs`, so this database needs a worker.
 *
 * The route does not authenticate its caller. For Express, Fastify and NestJS, wrap it in `toNodeHandler`.
 *
 * @throws CONFIG_INVALID if an option is invalid or the phases do not fit together
 * @see Garcia-Molina and Salem, "Sagas" (1987)
 * @example
 * ```ts
 * export const POST = sagaStep(hf, {
 *   schema: Charge,
 *   do: (tx, input) => charge(tx, input),
 *   compensate: (tx, _input, { forward }) => refund(tx, forward.id),
 * })
 * ```
 */
export function sagaStep<Tx, Input = unknown, Result = unknown>(
  hf: Holdfast<Tx>,
  step: HttpStep<Input, NoInfer<Tx>, Result>,
): (request: Request) => Promise<Response> {
  const owner = internalsOf('sagaStep', hf)
  checkArguments('sagaStep', isObject('step', step))
  const { retentionMs } = resolveOptions('sagaStep', Options, step)
  checkArguments(
    'sagaStep',
    STEP_PHASES.some((phase) => step[phase] !== undefined) || 'a step must define "do" or "try"',
    step.compensate === undefined || step.do !== undefined || '"compensate" requires "do"',
    (step.try === undefined) === (step.confirm === undefined) || 'define "try" and "confirm" together',
    (step.try === undefined) === (step.cancel === undefined) || 'define "try" and "cancel" together',
  )
  turnsOfRequests(owner.store) // reserves a connection for the first request
  return stepRoute(barrierOf(owner, 'http', retentionMs), { ...step }, owner.log)
}
