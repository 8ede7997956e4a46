import { createServer } from 'node:http'
import { json } from 'node:stream/consumers'
import { expect, it } from 'vitest'
import { freshDatabase } from '#support/postgres'
import { until } from '#support/wait'
import { freshShop } from '../api/messages/shop.ts'
import { serve } from '../cli/serving.ts'
import { listen } from '../participant/listen.ts'

it.each(['a new database', 'its store'])(
  'serve relays the events of two databases through a queue in %s, without opening a Thrift port',
  async (place) => {
    const store = await freshShop('postgres')
    const other = await freshShop('sqlite')
    await using queue = await freshDatabase()
    const received: string[] = []
    await using stock = await listen(
      createServer(async (request, response) => {
        const { payload } = (await json(request)) as { payload: { data: { n: number } } }
        received.push(`event ${payload.data.n}`)
        response.end('{"handled":true}')
      }),
    )
    const { log, stop } = await serve({
      store: store.url,
      databases: [other.url],
      broker: { url: place === 'its store' ? store.url : queue.url, options: { source: 'shop' } },
      services: { stock: { url: stock.url, topics: ['orders'] } },
      listen: undefined,
      monitor: { port: 0 },
    })
    // Publish to one partition from both databases. If their relays shared a `source`, one would be fenced
    // out.
    for (const [n, { hf, orders }] of [store, other, store, other].entries()) {
      await orders.publish(hf, 'placed', { id: 'o-1', n })
      await until(() => received.length > n)
    }
    expect(received).toEqual(['event 0', 'event 1', 'event 2', 'event 3'])
    const monitor = `http://${/\/metrics on (\S+)/.exec(log())?.[1]}`
    await until(async () => (await fetch(`${monitor}/health`)).ok)
    expect(await (await fetch(`${monitor}/metrics`)).text()).toContain('holdfast_store_up{store="store"} 1')
    await stop()
    expect(log()).not.toMatch(/listening|STALE_FENCE/)
  },
)
