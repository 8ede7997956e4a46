import { describe, expect, it } from 'vitest'
import { decideHandlerRetry } from '../../../src/messaging/inbox/retry-policy.ts'

const coded = (code: string) => Object.assign(new Error(code), { code })

describe('decideHandlerRetry', () => {
  it.each([
    [new Error('no'), 1, 0, { kind: 'retry', failures: 1 }],
    [new Error('no'), 2, 0, { kind: 'retry', failures: 2 }],
    [new Error('no'), 3, 0, { kind: 'dead-letter' }],
    ['not even an error', 1, 0, { kind: 'retry', failures: 1 }],
    [undefined, 3, 0, { kind: 'dead-letter' }],
    [coded('MESSAGE_INVALID'), 1, 0, { kind: 'dead-letter' }],
    [coded('TRANSACTION_TIMEOUT'), 3, 0, { kind: 'dead-letter' }],
    // Failures of the store are not counted as attempts, however often they occur.
    [coded('STORE_UNAVAILABLE'), 3, 1, { kind: 'store-failed', failures: 1 }],
    [coded('COMMIT_UNKNOWN'), 3, 2, { kind: 'store-failed', failures: 2 }],
    [coded('STORE_BUSY'), 1, 50, { kind: 'store-failed', failures: 50 }],
    [coded('STALE_EPOCH'), 1, 0, { kind: 'lost' }],
  ])('after %s in attempt %i, with %i failures of the store: %j', (error, attempt, storeFailures, step) => {
    expect(decideHandlerRetry({ error, attempt, storeFailures }, 3)).toEqual(step)
  })
})
