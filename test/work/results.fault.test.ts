/** `result()` reports how the saga ended, and not what happened to one poll. */

import { holdfast } from 'holdfast'
import { expect, it, onTestFinished } from 'vitest'
import { storeOf } from '#support/store-at'
import { freshStore } from '#support/stores'
import { tcpProxy } from '#support/tcp-proxy'
import { until } from '#support/wait'
import { systemClock } from '../../src/core/time/clock.ts'
import { type Hf, startWorker } from './stores.ts'

const jobOn = (hf: Hf) => hf.saga('job', (s) => s.step('step', () => 'done'))

/** Waits for a saga that no runner has claimed, through a connection that the test can break. */
async function waitBehindProxy() {
  const near = await freshStore('postgres')
  await jobOn(near.hf).start(near.hf, undefined, { id: 'one' })
  const url = new URL(near.at)
  const link = { isBroken: true, failedPolls: 0, elapsedMs: 0 }
  const proxy = await tcpProxy({
    target: { host: url.hostname, port: Number(url.port) },
    onChunk(chunk) {
      if (!link.isBroken || !chunk.includes('id, name, incarnation, state, output')) return undefined
      link.failedPolls += 1
      return 'cut'
    },
  })
  url.port = String(proxy.port)
  const far = holdfast(url.href, { schema: near.store.schema })
  Object.assign(storeOf(far), { clock: { ...systemClock, monotonic: () => link.elapsedMs } })
  onTestFinished(async () => {
    await far.close()
    await proxy.close()
    await near[Symbol.asyncDispose]()
  })
  let hasSettled = false
  const outcome = jobOn(far)
    .get('one')
    .result()
    .catch((error) => error.code)
    .finally(() => (hasSettled = true))
  const failTwice = (from = link.failedPolls) =>
    until(() => hasSettled || link.failedPolls >= from + 2, { what: 'two polls to fail' })
  await failTwice()
  return { near: near.hf, far, link, outcome, failTwice }
}

it('result() keeps waiting after database connections are lost', async () => {
  const { near, link, outcome, failTwice } = await waitBehindProxy()
  link.elapsedMs = 29_999
  await failTwice()
  link.isBroken = false
  await using _worker = await startWorker(near, [jobOn(near)])
  expect(await outcome).toBe('done')
})

it('result() throws STORE_UNAVAILABLE after 30 seconds without a response from the database', async () => {
  const { link, outcome } = await waitBehindProxy()
  link.elapsedMs = 30_000
  expect(await outcome).toBe('STORE_UNAVAILABLE')
})

it('result() throws STORE_CLOSED immediately if the store is closed during an outage', async () => {
  const { far, outcome } = await waitBehindProxy()
  await far.close()
  expect(await outcome).toBe('STORE_CLOSED')
})
