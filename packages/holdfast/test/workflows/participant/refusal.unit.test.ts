import { HoldfastError } from 'holdfast'
import { expect, it } from 'vitest'
import { describeThrown } from '../../../src/workflows/saga/journal/describe-thrown.ts'

it('keeps the reason of a refusal in the error record of a saga', () => {
  const refusal = new HoldfastError('STEP_REFUSED', { reason: 'sold_out' })
  expect(describeThrown(refusal)).toMatchObject({ code: 'STEP_REFUSED', reason: 'sold_out' })
})
