import { EventEmitter } from 'node:events'
import { expect, it } from 'vitest'
import { manualClock } from '#support/manual-clock'
import { type ListenClient, NotificationListener } from '../../src/store/listener.ts'

it.each([
  ['its own test notification', (mark: string) => mark, true],
  ["only another process's test notification, as behind a transaction pooler", () => 'another', false],
])(
  'the listener uses a test notification to detect whether LISTEN works (received: %s)',
  async (_, heard, isWorking) => {
    const clock = manualClock()
    const client = Object.assign(new EventEmitter(), { query: async () => {}, end: async () => {} })
    const listener = new NotificationListener({
      clock,
      open: async () => client as unknown as ListenClient,
      listen: 'listen holdfast',
      sendTest: async (mark) => client.emit('notification', { payload: `test ""\n${heard(mark)}` }),
      onNotification() {},
    })
    listener.start()
    await clock.advance(1)
    expect(listener.working).toBe(isWorking)
    await listener.stop()
  },
)
