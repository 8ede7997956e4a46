/** A shop and a kitchen have a store each, and only share a broker. They are upgraded while it holds messages. */
import { randomUUID } from 'node:crypto'
import { expect } from 'vitest'
import { idsByKey } from './expectations.ts'
import type { Release } from './previous-release.ts'
import { type Service, startService } from './processes.ts'
import { oldStore } from './stores.ts'

const BATCH = 24
const KEYS = 8

export async function upgradeThroughBroker(broker: string): Promise<void> {
  const [shop, kitchen] = await Promise.all([oldStore('SQLite'), oldStore('PostgreSQL')])
  const name = `orders-${randomUUID()}`
  const start = (release: Release, store: string) => startService(release, { store, broker, name })
  const sent: { id: string; key: string }[] = []

  /** Returns when the broker has a batch that `publisher` has written and `relay` has sent. */
  async function send(publisher: Service, relay = publisher): Promise<void> {
    for (let i = 0; i < BATCH; i++) {
      const [id, key] = [String(sent.length), String(i % KEYS)]
      await publisher.publish(id, key)
      sent.push({ id, key })
    }
    expect(await relay.relay()).toBe(true)
  }
  const handled = () =>
    kitchen.waitFor('the events', (effects) => new Set(effects.map(({ id }) => id)).size >= sent.length)

  const [oldShop, oldKitchen] = await Promise.all([start('old', shop.url), start('old', kitchen.url)])
  await oldKitchen.startWorker('consumer')
  await send(oldShop)
  await handled()
  await oldKitchen.stopWorker()

  // The new consumer continues at the old one's position, with messages that were sent before the migration.
  await send(oldShop)
  await Promise.all([shop.upgrade(), kitchen.upgrade()])
  const [newShop, newKitchen] = await Promise.all([start('new', shop.url), start('new', kitchen.url)])
  await newKitchen.startWorker('consumer')
  await handled()
  await newKitchen.stopWorker()

  // The old consumer continues at the new one's position, with messages of the new release.
  await send(newShop)
  await oldKitchen.startWorker('consumer')
  await handled()

  // Both consume, and each relay sends what the other release has put into the outbox.
  await newKitchen.startWorker('consumer')
  await send(oldShop, newShop)
  await send(newShop, oldShop)
  await Promise.all([oldShop.stop(), oldKitchen.stop()])
  await send(newShop)
  await handled()
  await newKitchen.stop()

  const effects = await kitchen.effects()
  expect(idsByKey(effects)).toEqual(idsByKey(sent))
  const routesOf = (batch: number) => [
    ...new Set(
      effects
        .filter(({ id }) => Math.floor(Number(id) / BATCH) === batch)
        .map((e) => `${e.origin} to ${e.actor}`),
    ),
  ]
  expect([0, 1, 2, 5].map(routesOf)).toEqual([['old to old'], ['old to new'], ['new to old'], ['new to new']])
}
