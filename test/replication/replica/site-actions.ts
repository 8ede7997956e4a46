/** Short forms of a site's reads, writes and exchanges. */
import { startReplication } from '#support/on-store'
import type { Site } from './world.ts'

export const put = ({ store, replica }: Site, key: string, value: string) =>
  store.transaction(async (tx) => {
    const { context } = await replica.get(tx, 'cart', key)
    return replica.put(tx, 'cart', key, [value], { context })
  })
export const read = async ({ replica }: Site, key: string) =>
  (await replica.get('cart', key)).values.toSorted().join(' and ')
export const rename = ({ store, replica }: Site, name: string) =>
  store.transaction((tx) => replica.put(tx, 'customer', 'k', { name }))
export const nameAt = async ({ replica }: Site) => (await replica.get('customer', 'k')).value?.name

export async function pull(to: Site, from: Site): Promise<void> {
  await using running = startReplication(to.replica, { peers: { [from.id]: from.link } })
  await running.pull(from.id)
}
