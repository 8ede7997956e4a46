// @ts-nocheck until this service moves to the front door
import { createParticipant, expressStep } from 'holdfast/legacy'
import { type Charge, charge, refund } from '../business/accounts.ts'
import type { SagaService } from './context.ts'
import { participantWithout } from './without.ts'

/** The payment service: offers the charge and its refund as a saga step over HTTP. */
export const payment: SagaService = ({ store, without, injectCommitFault }) => {
  const participant = participantWithout(without, createParticipant(store))
  return {
    routes: {},
    handlers: {
      'POST /charge': expressStep<Charge>(participant, {
        do: async (tx, input) => {
          const kind = await charge(tx, input)
          injectCommitFault(tx)
          return { kind }
        },
        compensate: async (tx, input) => {
          await refund(tx, (input as Charge).orderId)
          injectCommitFault(tx)
        },
      }),
    },
  }
}
