import { expect, it } from 'vitest'
import { OK, TransactionHistoryBuilder } from '../../../src/history/transactions/history.ts'
import { LEVELS } from '../../../src/history/transactions/levels.ts'
import { checkSets } from '../../../src/history/transactions/set-add.ts'

it.each(LEVELS)('allows a cycle of wr edges only at read-uncommitted: %s', (level) => {
  const builder = new TransactionHistoryBuilder()
  for (const session of [0, 1]) {
    builder.begin({ session, status: OK, at: session })
    builder.write('x', session)
    builder.readList('x', [0, 1])
  }
  const history = builder.finish({ definition: 'axiomatic', unit: 'transaction' })
  expect(checkSets(history, { level })).toMatchObject(
    level === 'read-uncommitted'
      ? { verdict: 'valid', anomalies: [] }
      : { verdict: 'invalid', anomalies: [{ type: 'G1c' }] },
  )
})
