import { describe, expect, it } from 'vitest'
import { type FreshHoldfast, freshHoldfast } from '#support/fresh-holdfast'
import { httpPeer } from '../../../src/replication/replica/http/http-peer.ts'
import { cartReplica, cartServer } from './cart-server.ts'

const MEMBERS = ['berlin', 'paris']
const SECRET = 'only in this test'

/** Creates the HTTP application of one member. Requests call it directly, without a socket. */
function open({ hf }: FreshHoldfast, id: string) {
  const replica = cartReplica(hf, id, MEMBERS)
  const app = cartServer(replica, SECRET)
  const link = httpPeer({
    url: 'http://peer/replica',
    headers: { authorization: `Bearer ${SECRET}` },
    fetch: ((_url: string, init: RequestInit) => app.request('/replica', init)) as unknown as typeof fetch,
  })
  return { id, hf, replica, app, link }
}

describe('replicas over HTTP', () => {
  it('a client that switches replicas never misses its own write', async () => {
    await using one = await freshHoldfast('sqlite')
    await using two = await freshHoldfast('sqlite')
    const [berlin, paris] = [open(one, 'berlin'), open(two, 'paris')]
    const put = ({ hf, replica }: typeof berlin, value: string[], context?: string) =>
      hf.transaction((tx) => replica.put(tx, 'cart', 'c1', value, { context }))
    const { context } = await put(berlin, ['pear'])
    const read = () => paris.replica.get('cart', 'c1', { atLeast: context })
    await expect(read()).rejects.toMatchObject({ code: 'REPLICA_BEHIND' })
    const running = paris.replica.replication({ peers: { berlin: berlin.link } })
    await paris.hf.worker([running]).start()
    await running.pull('berlin')
    expect((await read()).value).toEqual(['pear'])
    const there = await put(paris, ['pear', 'plum'], context)
    // The context includes a write of paris that berlin has not pulled, so berlin cannot replace that write.
    await expect(put(berlin, [], there.context)).rejects.toMatchObject({ code: 'REPLICA_BEHIND' })
  })

  it('unauthorized and malformed peer requests are rejected', async () => {
    await using opened = await freshHoldfast('sqlite')
    const { app } = open(opened, 'berlin')
    const ask = (body: string, authorization: string) =>
      app.request('/replica', { method: 'POST', body, headers: { authorization } })
    expect((await ask('{}', 'Bearer guess')).status).toBe(401)
    for (const body of ['', '{', 'null', '{"v":1}', '{"v":1,"set":"default","from":"berlin","ask":"sums"}']) {
      expect((await ask(body, `Bearer ${SECRET}`)).status, body).toBe(400)
    }
    for (const question of [
      { ask: 'everything' },
      { ask: 'sums', from: 'rome' },
      { ask: 'split', buckets: ['xy'] },
      { ask: 'split', buckets: Array(257).fill('00') },
      { ask: 'states', buckets: [['00', 'AAAA']], maxBytes: 1 },
      { ask: 'merge', record: ['cart', 'k', {}], atMs: 1 },
      { ask: 'push', states: [['cart', 'k']], atMs: 1 },
      { ask: 'done', atMs: -1 },
    ]) {
      const body = JSON.stringify({ v: 1, set: 'default', from: 'paris', ...question })
      expect((await ask(body, `Bearer ${SECRET}`)).status, body).toBe(400)
    }
  })
})
