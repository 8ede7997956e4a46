import { replyToSaga } from 'holdfast'
import { createReplica } from 'holdfast/replica'
import { memoryBroker } from 'holdfast/testing'
import { expect, it } from 'vitest'
import { LONG_WAIT_MS } from '#support/time/limits'
import { freshShop } from './shop.ts'

it('replication rejects a broker that has no subscribe method', async () => {
  const { hf } = await freshShop('sqlite')
  const replica = createReplica(hf, {
    id: 'a',
    members: ['a', 'b'],
    collections: { cart: { merge: 'multi-value' } },
  })
  const { publish, close } = memoryBroker()
  const worker = hf.worker([replica.replication({ broker: () => ({ publish, close }) as never })])
  await expect(worker.start()).rejects.toThrow(/^replica.replication: .*without subscribe/)
})

it('replyToSaga rejects a reply address that has no saga id', async () => {
  const { hf } = await freshShop('sqlite')
  const replying = hf.transaction((tx) => replyToSaga(hf, tx, '["replies","","step"]', 1))
  await expect(replying).rejects.toThrow('replyTo must come from the context of sagaHandler')
})

it('rejects a key that is not a string in the memory broker', async () => {
  await using broker = memoryBroker()
  const message = { id: 'a', key: 5 as never, topic: 't', headers: {}, payload: '1', publishedAtMs: 1 }
  await expect(
    broker.publish([message], { signal: AbortSignal.timeout(LONG_WAIT_MS) }),
  ).rejects.toMatchObject({
    code: 'CONFIG_INVALID',
  })
})
