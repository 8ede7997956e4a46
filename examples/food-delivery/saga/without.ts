import { randomUUID } from 'node:crypto'
import type { OwnTransaction } from 'holdfast'
import type { HttpStep } from 'holdfast/http'
import { barrierOf, internalsOf, type Participant, stepRoute } from '../fault-hooks.ts'
import type { Hf } from '../shared/open-holdfast.ts'

/** The mechanisms that `--without` can disable in the saga flow. */
export const SAGA_MECHANISMS = ['barrier', 'epoch', 'compensate'] as const
export type SagaMechanism = (typeof SAGA_MECHANISMS)[number]

/** The anomaly that must appear when each mechanism is disabled. */
export const SAGA_PREVENTS = {
  barrier: 'chargedTwice',
  epoch: 'servicesDisagree',
  compensate: 'halfDone',
} as const satisfies Record<SagaMechanism, string>

/** Does the same as `sagaStep`, with one mechanism of its barrier disabled. */
export function sagaStepWithout<Input>(
  mechanism: 'barrier' | 'epoch',
  hf: Hf,
  step: HttpStep<Input, OwnTransaction>,
): (request: Request) => Promise<Response> {
  const barrier = barrierOf(internalsOf('demo', hf), 'http')
  return stepRoute(mechanism === 'barrier' ? withoutDeduplication(barrier) : withoutEpochs(barrier), step)
}

/** `--without barrier`: runs every call, including duplicates. */
function withoutDeduplication(participant: Participant): Participant {
  return {
    ...participant,
    transaction: (call, work, options) =>
      participant.store.transaction(
        async (tx) =>
          ({
            kind: 'done',
            result: await work(tx, {
              ...call,
              idempotencyKey: randomUUID(),
              forward: undefined,
              signal: tx.signal,
            }),
          }) as never,
        options,
      ),
  }
}

/** `--without epoch`: sets the epoch of every call to 0, so that no call is rejected as stale. */
function withoutEpochs(participant: Participant): Participant {
  return {
    ...participant,
    transaction: (call, work, options) => participant.transaction({ ...call, epoch: 0n }, work, options),
  }
}
