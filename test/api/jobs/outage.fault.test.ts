/** What an outage of the database does to running jobs. All options are the defaults, so each test waits for real leases. */
import { setTimeout as sleep } from 'node:timers/promises'
import { createAdmin } from 'holdfast/admin'
import { expect, it, onTestFinished } from 'vitest'
import { tcpProxy } from '#support/tcp-proxy'
import { until } from '#support/wait'
import { deferred } from '../../../src/core/time/deferred.ts'
import { freshShop, openShop } from '../messages/shop.ts'

async function behindProxy(url: string) {
  const address = new URL(url)
  const proxy = await tcpProxy({ target: { host: address.hostname, port: Number(address.port) } })
  onTestFinished(() => proxy.close())
  address.port = String(proxy.port)
  return { proxy, hf: openShop(address.href).hf }
}

it('after a database outage, running jobs stay with their workers and no crash is counted', {
  timeout: 120_000,
}, async () => {
  const { hf, url } = await freshShop('postgres')
  const [begun, mayEnd] = [[] as number[], deferred<void>()]
  onTestFinished(() => mayEnd.resolve())
  function work(n: number) {
    begun.push(n)
    return mayEnd.promise
  }
  const processes = [await behindProxy(url), await behindProxy(url), await behindProxy(url)]
  const workers = processes.map((process) => process.hf.worker([process.hf.job('import', work)]))
  for (const worker of workers) await worker.start()
  const handles = await hf.job('import', work).startMany(
    hf,
    Array.from({ length: 15 }, (_, input) => ({ input })),
  )
  await until(() => begun.length === 15)

  for (const { proxy } of processes) {
    proxy.refuse()
    proxy.cut()
  }
  await sleep(12_000)
  expect(workers.map((worker) => worker.health().state)).not.toContain('working')
  // After a failover, the workers do not find the new server at the same moment.
  for (const { proxy } of processes) {
    proxy.heal()
    await sleep(500)
  }
  await until(() => workers.every((worker) => worker.health().state === 'working'))
  await sleep(7_000)
  expect(begun).toHaveLength(15)
  const sagas = (await createAdmin(hf).work())?.items ?? []
  expect(sagas.map(({ state, crashes }) => `${state} ${crashes}`)).toEqual(Array(15).fill('running 0'))
  mayEnd.resolve()
  await Promise.all(handles.map((handle) => handle.result()))
  expect(begun).toHaveLength(15)
})

it('a worker reports `waiting` instead of `working` while a table lock keeps it from claiming jobs', async () => {
  const { hf } = await freshShop('postgres')
  const worker = hf.worker([hf.job('mail', () => {})])
  await worker.start()
  await hf.transaction(async (tx) => {
    await tx.execute('lock table holdfast.holdfast_work')
    await until(() => worker.health().state === 'waiting')
  })
  await until(() => worker.health().state === 'working')
})
