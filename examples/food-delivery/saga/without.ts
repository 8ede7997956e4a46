import type { Participant, StepCall, StepContext, Transaction } from 'holdfast/legacy'

/** The mechanisms that `--without` can disable in the saga flow. */
export const SAGA_MECHANISMS = ['barrier', 'epoch', 'compensate'] as const
export type SagaMechanism = (typeof SAGA_MECHANISMS)[number]

/** The anomaly that must appear when each mechanism is disabled. */
export const SAGA_PREVENTS = {
  barrier: 'chargedTwice',
  epoch: 'servicesDisagree',
  compensate: 'halfDone',
} as const satisfies Record<SagaMechanism, string>

/** Wraps a participant to disable `mechanism`. */
export function participantWithout(
  mechanism: SagaMechanism | undefined,
  participant: Participant,
): Participant {
  if (mechanism === 'barrier') return withoutDeduplication(participant)
  if (mechanism === 'epoch') return withoutEpochs(participant)
  return participant
}

/** `--without barrier`: runs every call, including duplicates. */
function withoutDeduplication(participant: Participant): Participant {
  const contextOf = (call: StepCall, signal: AbortSignal): StepContext => ({
    ...call,
    forward: undefined,
    signal,
  })
  return {
    ...participant,
    run: async (tx, call, work) => ({
      kind: 'done',
      result: await work(contextOf(call, (tx as Transaction).signal)),
    }),
    transaction: (call, work, options) =>
      participant.store.transaction(
        async (tx) => ({ kind: 'done', result: await work(tx, contextOf(call, tx.signal)) }),
        options,
      ),
  }
}

/** `--without epoch`: sets the epoch of every call to 0, so that no call is rejected as stale. */
function withoutEpochs(participant: Participant): Participant {
  return {
    ...participant,
    run: (tx, call, work) => participant.run(tx, { ...call, epoch: 0n }, work),
    transaction: (call, work, options) => participant.transaction({ ...call, epoch: 0n }, work, options),
  }
}
