import { expect, it } from 'vitest'
import type { Message } from '../../../src/messaging/broker/broker.ts'
import type { BrokerFixture } from './fixture.ts'
import { byKey, message, messages, randomTopic } from './messages.ts'
import { publishAll } from './publish.ts'
import { readAll } from './read.ts'

/** Tests `publish` calls that fail completely or in part. */
export function describeRefusals(fixture: BrokerFixture): void {
  it('rejects with the abort reason and stores nothing if the signal is already aborted', async () => {
    const broker = await fixture.open()
    const topic = randomTopic()
    const reader = await readAll(broker, topic, 'g')
    const reason = new Error('stop')
    const error = await broker
      .publish(messages(topic, 3, 1), { signal: AbortSignal.abort(reason) })
      .catch((e: unknown) => e)
    expect(error === reason).toEqual(true)
    const marker = messages(topic, 1, 1)
    await publishAll(broker, marker)
    await reader.until(1)
    expect(reader.messages.map((m) => m.id)).toEqual(marker.map((m) => m.id))
  })

  it('rejects an invalid message, skips later messages with its key, and stores the rest', async () => {
    const broker = await fixture.open()
    const topic = randomTopic()
    const reader = await readAll(broker, topic, 'g')
    const batch = [
      message(topic, 'a'),
      message(topic, 'b'),
      { ...message(topic, 'a'), payload: '"a\0b"' },
      message(topic, 'a'),
      message(topic, 'b'),
    ]
    const results = await broker.publish(batch, { signal: new AbortController().signal })
    expect(results.map((r) => r.kind)).toEqual(['stored', 'stored', 'rejected', 'unknown', 'stored'])
    expect((results[2] as { readonly isFinal?: boolean }).isFinal).toEqual(true)
    await reader.until(3)
    expect(byKey(reader.messages)).toEqual(byKey([batch[0], batch[1], batch[4]] as Message[]))
  })
}
