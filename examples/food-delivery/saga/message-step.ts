import type { OwnTransaction, Participant, StepCall, StepContext, StepPhase } from 'holdfast/legacy'
import { MESSAGE_HEADERS } from 'holdfast/legacy'
import type { Received } from '../holdfast/runtime.ts'

/**
 * Handles a saga's message through the participant, which skips duplicates. Also ignores the message if its
 * step was already compensated or its epoch is stale.
 */
export async function performMessage(
  participant: Participant,
  tx: OwnTransaction,
  message: Received<unknown>,
  work: (context: StepContext) => Promise<unknown>,
): Promise<void> {
  try {
    await participant.run(tx, callOf(message), async (context) => void (await work(context)))
  } catch (error) {
    if (!IGNORED_CODES.has((error as { code?: string }).code ?? '')) throw error
  }
}

const IGNORED_CODES = new Set(['STEP_COMPENSATED', 'STALE_EPOCH'])

function callOf({ headers }: Received<unknown>): StepCall {
  return {
    saga: String(headers[MESSAGE_HEADERS.saga]),
    step: String(headers[MESSAGE_HEADERS.step]),
    phase: headers[MESSAGE_HEADERS.phase] as StepPhase,
    epoch: BigInt(String(headers[MESSAGE_HEADERS.epoch])),
  }
}
