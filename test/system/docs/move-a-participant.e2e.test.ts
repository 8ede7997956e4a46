/** Copies a participant's records to another database, with the commands of "Grow your system". */
import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { delimiter } from 'node:path'
import { promisify } from 'node:util'
import { type Holdfast, holdfast, type OwnTransaction, silentLog } from 'holdfast'
import { sagaStep, toNodeHandler } from 'holdfast/http'
import { expect, it, onTestFinished } from 'vitest'
import { tempFolder } from '#support/files'
import { freshPool } from '#support/postgres'
import { debianPostgres } from '#support/postgres-server'
import { scriptWith } from './growth-guide.ts'

async function openService() {
  const { url, pool, drop } = await freshPool()
  const hf = holdfast(url, { log: silentLog })
  onTestFinished(() => hf.close().finally(drop))
  await hf.migrate()
  return { url, pool, hf }
}

it('refunds a charge of sagaStep after its service has moved', async () => {
  const [shop, billing] = [await openService(), await openService()]
  const refunds: unknown[] = []
  const chargeOn = (hf: Holdfast<OwnTransaction>) =>
    sagaStep(hf, { do: () => 650, compensate: (_tx, _input, { forward }) => void refunds.push(forward) })
  let route = chargeOn(shop.hf)
  const server = createServer(toNodeHandler((request) => route(request))).listen(0, '127.0.0.1')
  onTestFinished(() => server.close().closeAllConnections())
  await once(server, 'listening')
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`

  using folder = tempFolder('move')
  async function move(): Promise<void> {
    const PATH = debianPostgres() + delimiter + process.env.PATH
    const env = { ...process.env, PATH, SHOP: shop.url, BILLING: billing.url }
    await promisify(execFile)('sh', ['-ec', scriptWith('commands.tsv')], { cwd: folder.path, env })
    route = chargeOn(billing.hf)
  }
  const checkout = shop.hf.saga('checkout', async (s) => {
    await s.transaction('reserve', () => 'soup', { compensate() {} })
    await s.http('charge', { url, input: null, compensate: true })
    await s.step('move', move)
    throw new Error('sold out')
  })
  await shop.hf.worker([checkout]).start()
  await expect(checkout.run()).rejects.toThrow()
  expect(refunds).toEqual([650])

  // Only a worker that runs the saga would ever delete the records of its own transactions.
  const { rows } = await billing.pool.query('select distinct scope from holdfast.holdfast_idempotency_record')
  expect(rows).toEqual([{ scope: 'participant/http' }])
})
