import { expect, it } from 'vitest'
import { systemClock } from '../../../src/core/time/clock.ts'
import type { Message, PublishResult } from '../../../src/messaging/broker/broker.ts'
import { SuspendedDestinations } from '../../../src/messaging/broker/suspended.ts'
import { message } from '../../contracts/broker/messages.ts'

/** A broker on which the topic `silent` times out while `isSilent` is true. */
function fixture() {
  const state = { nowMs: 0, isSilent: true, sent: [] as string[], probes: [] as string[] }
  const sendTo = (log: string[]) => async (batch: readonly Message[]) =>
    batch.map(({ topic, key }): PublishResult => {
      log.push(`${topic} ${key}`)
      if (topic !== 'silent' || !state.isSilent) return { kind: 'stored' }
      state.nowMs += 10_000
      return { kind: 'unknown', error: 'no reply' }
    })
  const clock = { ...systemClock, monotonic: () => state.nowMs }
  const destinations = new SuspendedDestinations(clock, ({ topic }) => topic, sendTo(state.probes))
  const publish = async (...list: string[]) => {
    const batch = list.map((text) => message(...(text.split(' ') as [string, string])))
    const results = await destinations.publish(batch, sendTo(state.sent))
    await new Promise(setImmediate)
    return results.map(({ kind }) => kind)
  }
  return { state, publish }
}

it('skips an unresponsive destination until a probe succeeds, and keeps the order of each key', async () => {
  const { state, publish } = fixture()
  expect(await publish('silent a', 'fine b')).toEqual(['unknown', 'stored'])
  state.sent.length = 0
  expect(await publish('fine b', 'silent b', 'silent a', 'fine a', 'silent c')).toEqual([
    'stored',
    'unavailable',
    'unavailable',
    'unknown',
    'unavailable',
  ])
  expect([state.sent, state.probes]).toEqual([['fine b'], ['silent a']])
  state.isSilent = false
  expect([await publish('silent a'), await publish('silent a')]).toEqual([['unavailable'], ['stored']])
})

it('does not suspend a destination if the whole broker is unresponsive', async () => {
  const { publish } = fixture()
  expect([await publish('silent a'), await publish('silent a')]).toEqual([['unknown'], ['unknown']])
})
