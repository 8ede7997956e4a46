import { checkArguments, isOptions } from '../../core/validation/arguments.ts'
import { type HttpStep, stepRoute } from '../../workflows/participant/http/answer-step.ts'
import { barrierOf } from '../barriers.ts'
import type { Holdfast } from '../holdfast.ts'
import { internalsOf } from '../internals.ts'

/**
 * Returns a route that serves one step of the sagas of another service, which call it with `s.http`. Each
 * phase runs in a transaction of your library, and takes effect at most once. A duplicate receives the stored
 * result. A step that arrives after its compensation is rejected, and so is a call from a stale worker.
 *
 * To refuse the step, throw `new HoldfastError('STEP_REFUSED', { reason })`. After other errors, the saga
 * retries.
 *
 * Workers delete the records of steps after `participants.retentionMs`, so this database needs a worker.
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
  step: Omit<HttpStep<Input, NoInfer<Tx>, Result>, 'log'>,
): (request: Request) => Promise<Response> {
  const owner = internalsOf('sagaStep', hf)
  checkArguments('sagaStep', isOptions('step', step, 'log'))
  return stepRoute(barrierOf(owner, 'http'), { ...step, log: owner.log })
}
