import { expect, it } from 'vitest'
import { RELAY_POLL_DEFAULTS, readIntervalMs } from '../../../../src/messaging/outbox/relay/polling.ts'

const defaults = { batchSize: 1_000, minPollIntervalMs: RELAY_POLL_DEFAULTS.minMs }

it.each([
  ['does not collect messages after an empty read', 0, {}, 2],
  ['collects messages after it has found one', 1, {}, 10],
  ['collects for longer under load', 4, {}, 20],
  ['reads a backlog without a pause', 100, {}, 0],
  ['does not pause after a full batch', 5, { batchSize: 5 }, 0],
  ['follows a shorter poll interval', 1, { minPollIntervalMs: 2 }, 2],
  ['does not follow a longer poll interval', 1, { minPollIntervalMs: 500 }, 10],
])('%s', (_title, rowsFound, options, intervalMs) => {
  expect(readIntervalMs(rowsFound, { ...defaults, ...options }, 0)).toBe(intervalMs)
})
