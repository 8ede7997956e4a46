import { createServer } from 'node:http'
import { json } from 'node:stream/consumers'
import { holdfast, silentLog } from 'holdfast'
import * as v from 'valibot'
import { expect, it, onTestFinished } from 'vitest'
import { freezingProxy } from '#support/database/freezing-proxy'
import { freshHoldfast } from '#support/fresh-holdfast'
import { freshDatabase } from '#support/postgres'
import { until } from '#support/wait'
import { serve } from '../cli/serving.ts'
import { listen } from '../participant/listen.ts'

async function publish(url: string, name: string): Promise<void> {
  const hf = holdfast(url, { log: silentLog })
  onTestFinished(() => hf.close())
  const orders = hf.topic('orders', { events: { placed: v.string() }, key: String })
  await until(() => orders.publish(hf, 'placed', name).then(() => true)) // fails until the tables exist
}

const OUTAGES = ['a service', 'the store'].flatMap((owner) =>
  ['down', 'silent'].map((state) => [owner, state]),
)

it.each(OUTAGES)(
  'serve --migrate serves the others while the database of %s is %s, and migrates it later',
  async (owner, state) => {
    await using north = await freshDatabase()
    await using south = await freshDatabase()
    await using door = await freezingProxy(north.url)
    if (state === 'down') door.refuse()
    else door.freeze()
    const down = door.url
    const received: string[] = []
    await using kitchen = await listen(
      createServer(async (request, response) => {
        received.push(((await json(request)) as { payload: { data: string } }).payload.data)
        response.end('{"handled":true}')
      }),
    )
    const { stop } = await serve({
      ...(owner === 'the store' ? { store: down, databases: [south.url] } : { databases: [down, south.url] }),
      services: { kitchen: { url: kitchen.url, topics: ['orders'] } },
    })
    await publish(south.url, 'south')
    await expect.poll(() => received).toEqual(['south'])
    door.heal()
    await publish(north.url, 'north')
    await expect.poll(() => received).toEqual(['south', 'north'])
    await stop()
  },
)

it('serve --migrate logs which database rejects its login, and still stops on SIGTERM', async () => {
  await using shop = await freshHoldfast('postgres')
  const stranger = Object.assign(new URL(shop.url), { username: 'stranger', password: 'top-secret' }).href
  const { log, stop } = await serve({ databases: [stranger], services: {} })
  await expect.poll(log).toMatch(/could not migrate .*databases\[0\].*(login|password)/)
  await stop()
  expect(log()).not.toContain('top-secret')
})
