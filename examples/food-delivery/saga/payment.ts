import type { OwnTransaction } from 'holdfast'
import { type HttpStep, sagaStep } from 'holdfast/http'
import { type Charge, charge, refund } from '../business/accounts.ts'
import type { SagaService } from './context.ts'
import { sagaStepWithout } from './without.ts'

/** The payment service: offers the charge and its refund as a saga step over HTTP. */
export const payment: SagaService = (hf, { without, injectCommitFault }) => {
  const step: HttpStep<Charge, OwnTransaction> = {
    async do(tx, input) {
      const kind = await charge(tx, input)
      injectCommitFault(tx)
      return { kind }
    },
    async compensate(tx, input) {
      await refund(tx, (input as Charge).orderId)
      injectCommitFault(tx)
    },
  }
  const route =
    without === 'barrier' || without === 'epoch' ? sagaStepWithout(without, hf, step) : sagaStep(hf, step)
  return { work: [], handlers: { 'POST /charge': route } }
}
