import { expect, it } from 'vitest'
import { HoldfastError } from '../../../src/core/errors/errors.ts'
import { describeThrown } from '../../../src/workflows/saga/journal/describe-thrown.ts'

it('keeps the reason of a refusal in the error record of a saga', () => {
  const refusal = new HoldfastError('STEP_REFUSED', { reason: 'sold_out' })
  expect(describeThrown(refusal)).toMatchObject({ code: 'STEP_REFUSED', reason: 'sold_out' })
})
