/** @module-tag slow */
import { it } from 'vitest'
import { freezingProxy } from '#support/database/freezing-proxy'
import { freshDatabase } from '#support/postgres'
import { until } from '#support/wait'
import { systemClock } from '../../src/core/time/clock.ts'
import { within } from '../../src/core/time/timer.ts'
import { DRAIN_TIMEOUT_MS } from '../../src/primitives/worker/drain.ts'
import { serve } from '../cli/serving.ts'
import { query } from '../shards/client.ts'

it.each(['from the start', 'later'])(
  'serve stops on SIGTERM if its databases fall silent %s',
  async (when) => {
    await using store = await freshDatabase()
    await using shop = await freshDatabase()
    await using first = await freezingProxy(store.url)
    await using second = await freezingProxy(shop.url)
    const freeze = () => [first, second].map((door) => door.freeze())
    if (when === 'from the start') freeze()
    const { stop } = await serve({
      store: first.url,
      databases: [second.url],
      services: { kitchen: { url: 'http://127.0.0.1:1', topics: ['orders'] } },
    })
    if (when === 'later') await until(async () => (await holdsLeases(store.url)) && holdsLeases(shop.url))
    freeze()
    await until(() => first.held() > 0 && second.held() > 0)
    await within(systemClock, 2 * DRAIN_TIMEOUT_MS, stop())
  },
)

async function holdsLeases(url: string): Promise<boolean> {
  return (await query(url, 'select from holdfast.holdfast_lease')).length > 0
}
