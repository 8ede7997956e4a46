import { expect, it } from 'vitest'
import { recordError } from '../../src/core/error-record.ts'
import { HoldfastError } from '../../src/core/errors/errors.ts'

it('keeps the reason of a refusal in the error record of a saga', () => {
  const refusal = new HoldfastError('STEP_REFUSED', { reason: 'sold_out' })
  expect(recordError(refusal)).toMatchObject({ code: 'STEP_REFUSED', reason: 'sold_out' })
})
