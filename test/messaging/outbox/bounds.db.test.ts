/** The limits of a relay's memory. */

import { describe, expect, it } from 'vitest'
import { createOutbox } from '#support/message-engines'
import { inThisRun, storeKinds } from '#support/stores'
import { directBroker } from '../../../src/messaging/broker/direct/direct-broker.ts'
import type { Store } from '../../../src/store/store.ts'
import { relayAll } from '../idle.ts'
import { countRows, neighbor, useStore } from './stores.ts'

describe.each(inThisRun(storeKinds))('the memory limits of a relay on %s', (kind) => {
  let store: Store
  useStore(kind, (opened) => {
    store = opened.store
  })

  it('publishes large payloads in small batches, complete and in order', async () => {
    const outbox = createOutbox(store)
    const text = 'ä'.repeat(450_000)
    for (let n = 0; n < 30; n++) {
      await store.transaction(async (tx) => {
        await outbox.publish(tx, { topic: 't', key: neighbor(`k${n % 3}`), payload: { n, text } })
        await outbox.publish(tx, { topic: 't', key: neighbor(`k${n % 3}`), payload: { n: n + 0.5 } })
      })
    }
    const seen = new Map<string, number[]>()
    let most = 0
    const direct = directBroker({
      handle: ({ key, payload }) => {
        const { n, text: got } = JSON.parse(payload)
        if (Number.isInteger(n)) expect(got).toBe(text)
        seen.set(key as string, [...(seen.get(key as string) ?? []), n])
      },
    })
    const { relayed } = await relayAll(store, outbox, {
      broker: {
        ...direct,
        publish: (batch, options) => {
          const bytes = batch.reduce((sum, { payload }) => sum + Buffer.byteLength(payload), 0)
          most = Math.max(most, bytes)
          return direct.publish(batch, options)
        },
      },
    })
    expect(relayed).toBe(60)
    for (const numbers of seen.values()) expect(numbers).toEqual([...numbers].sort((a, b) => a - b))
    // A read fetches up to 8 MiB of large payloads, plus some small payloads.
    expect(most).toBeGreaterThan(2_000_000)
    expect(most).toBeLessThan(9_000_000)
    expect(await countRows(store, 'outbox')).toBe(0)
  })
})
