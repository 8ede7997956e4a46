import { expect, it } from 'vitest'
import { RELAY_POLL_DEFAULTS, readIntervalMs } from '../../../../src/messaging/outbox/relay/polling.ts'

const defaults = { batchSize: 1_000, minPollIntervalMs: RELAY_POLL_DEFAULTS.minMs }

it.each([
  ['pauses only briefly after an empty read', 0, {}, 2],
  ['pauses after reading one message, so that more can accumulate', 1, {}, 10],
  ['pauses longer under load, to get larger batches', 4, {}, 20],
  ['reads a backlog without a pause', 100, {}, 0],
  ['does not pause after a full batch', 5, { batchSize: 5 }, 0],
  ['shortens its pause if minPollIntervalMs is lower', 1, { minPollIntervalMs: 2 }, 2],
  ['does not lengthen its pause if minPollIntervalMs is higher', 1, { minPollIntervalMs: 500 }, 10],
])('the relay %s', (_title, rowsFound, options, intervalMs) => {
  expect(readIntervalMs(rowsFound, { ...defaults, ...options }, 0)).toBe(intervalMs)
})
