/**
 * The store is restored to an earlier state while a batch is being published. New messages then reuse the
 * sequence numbers and ids of that batch.
 */

import { describe, expect, it } from 'vitest'
import { keepState } from '#support/go-back'
import { createOutbox } from '#support/message-engines'
import { storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { silentLog } from '../../../src/core/diagnostics/log.ts'
import { HoldfastError } from '../../../src/core/errors/errors.ts'
import { deferred } from '../../../src/core/time/deferred.ts'
import { directBroker } from '../../../src/messaging/broker/direct/direct-broker.ts'
import { openStore } from './stores.ts'

const RESULTS = {
  stored: undefined,
  refused: new Error('refused'),
  'refused permanently': new HoldfastError('MESSAGE_INVALID', { reason: 'never' }),
}

describe.each(storeKinds)('an outbox on %s that is restored to an earlier state', (kind) => {
  describe.each([1, 2])('during attempt %i', (attempt) => {
    it.each(Object.entries(RESULTS))(
      'sends all new messages in order if the batch is %s',
      async (_, error) => {
        await using opened = await openStore(kind)
        const { store, at } = opened
        const outbox = createOutbox(store)
        const publish = (age: string, count: number) =>
          store.transaction(async (tx) => {
            for (let n = 0; n < count; n++)
              await outbox.publish(tx, { topic: age, key: 'k', id: `order ${n}`, payload: n })
          })
        const wentBack = deferred<void>()
        const seen: number[] = []
        let attempts = 0
        let isNewRefused = attempt === 2
        const broker = directBroker({
          timeoutMs: 600_000,
          async handle({ topic, payload }) {
            if (topic === 'new' && isNewRefused) throw new Error('refused')
            if (topic === 'new') return void seen.push(Number(payload))
            if (++attempts < attempt) throw new Error('refused')
            await wentBack.promise
            if (error !== undefined) throw error
          },
        })
        await using relay = outbox.relay({ broker, ttlMs: 120_000, log: silentLog })
        await relay.ready
        const goBack = await keepState(kind === 'sqlite' ? `sqlite:${at}` : at)
        await publish('lost', 3)
        await until(() => attempts === attempt)
        await goBack()
        await publish('new', 6)
        // The new messages are parked too, with the same sequence numbers as the lost messages.
        if (isNewRefused) await until(async () => (await outbox.stats()).parked === 6)
        isNewRefused = false
        wentBack.resolve()
        await until(async () => (await outbox.stats()).backlog === 0)
        expect(seen).toEqual([0, 1, 2, 3, 4, 5])
        expect((await outbox.stats()).deadLetters).toBe(0)
      },
    )
  })
})
