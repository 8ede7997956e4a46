/** `status` and `doctor` must report all waiting work that no process handles. */

import { describe, expect, it } from 'vitest'
import { createOutbox, startConsumer, storeQueue } from '#support/message-engines'
import { freshStore, inThisRun, type StoreKind, storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { deadLetters } from '../messaging/dead-letters/dead-letters.ts'
import { holdfast } from './run.ts'

const TIMEOUT_MS = 60_000

describe.each(inThisRun(storeKinds))('a message that no process is working on, on %s', (kind: StoreKind) => {
  it(
    'is reported by status and doctor at each stage of delivery, until a process handles it',
    async () => {
      await using opened = await freshStore(kind)
      const { store } = opened
      const url = kind === 'sqlite' ? `sqlite:${opened.at}` : opened.at
      const status = (...more: string[]) => holdfast(['status', '--store', url, ...more])
      const warnings = async () => {
        const { findings } = (await holdfast(['doctor', '--store', url, '--json'])).json()
        const found = findings
          .filter((f: { check: string; level: string }) => /^waiting-/.test(f.check) && f.level === 'warning')
          .map((f: { found: string }) => f.found)
        expect((await status()).out.match(/^WARNING/gm) ?? []).toHaveLength(found.length)
        return found as string[]
      }
      const outbox = createOutbox(store)
      const publish = (topic: string) =>
        store.transaction((tx) => outbox.publish(tx, { topic, key: 'k', payload: 1 }))
      const broker = storeQueue(store)
      const consume = (handler: () => Promise<void>) =>
        startConsumer(store, {
          broker,
          topic: 'orders.placed',
          group: 'billing',
          retry: { maxAttempts: 1 },
          deadLetterPollIntervalMs: 100,
          handler,
        })
      try {
        expect(await warnings()).toEqual([])

        await publish('order.placed')
        expect(await warnings()).toEqual([expect.stringMatching(/in the outbox "default", and no worker/)])
        expect((await status('--max-lag', '1h')).code).toBe(0)
        const lagging = await status('--max-lag', '0s')
        expect([lagging.code, lagging.out]).toEqual([
          1,
          expect.stringMatching(/PROBLEM: outbox "default" lags/),
        ])

        const failing = consume(() => Promise.reject(new Error('no')))
        await using _relay = outbox.relay({ broker })
        await until(async () => (await outbox.stats()).backlog === 0, { deadlineMs: TIMEOUT_MS })
        await until(async () => (await warnings()).length === 2, { deadlineMs: TIMEOUT_MS })
        expect(await warnings()).toEqual([
          expect.stringMatching(/in the topic "order.placed", and no consumer reads it/),
          expect.stringMatching(/"billing" reads the topic "orders.placed", in which nothing has ever/),
        ])
        expect((await status('--max-lag', '0s')).out).toMatch(/PROBLEM: topic "order.placed" lags/)

        await publish('orders.placed')
        await until(async () => (await deadLetters(store).list()).length === 1, { deadlineMs: TIMEOUT_MS })
        await failing.stop()
        await deadLetters(store).retry({ topic: 'orders.placed' })
        await publish('orders.placed')
        await until(async () => (await warnings()).length === 3, { deadlineMs: TIMEOUT_MS })
        expect(await warnings()).toEqual([
          expect.stringMatching(/in the topic "orders.placed" for the consumer "billing", and no process is/),
          expect.stringMatching(/in the topic "order.placed", and no consumer reads/),
          expect.stringMatching(/the retry of 1 dead letter of "inbox\/billing"/),
        ])

        await using _consumer = consume(() => Promise.resolve())
        await until(async () => (await warnings()).length === 1, { deadlineMs: TIMEOUT_MS })
      } finally {
        await broker.close()
      }
    },
    3 * TIMEOUT_MS,
  )
})
