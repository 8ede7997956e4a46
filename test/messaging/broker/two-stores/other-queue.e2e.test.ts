/** The connection string of a shared queue changes in a deploy. */
import { expect, it } from 'vitest'
import { freePorts } from '#support/ports'
import { openSqlite } from '#support/sqlite'
import { emptyAddress, freshShop, openShop } from '../../../api/messages/shop.ts'
import { holdfast } from '../../../cli/run.ts'
import { openService } from './service.ts'

/** Leaves one event in the queue. */
async function open() {
  const queue = openShop(await emptyAddress('sqlite'))
  await queue.hf.migrate()
  const { url } = await freshShop('sqlite')
  await openService(url, queue.hf).place('waiting')
  return { queueUrl: queue.url, deploy: (queueUrl: string) => openService(url, openShop(queueUrl).hf) }
}

it('a service that is pointed at a different queue reports ROUTE_CHANGED until "route --reset" is run', async () => {
  const { deploy } = await open()
  const service = deploy((await freshShop('postgres')).url)
  service.billing()()
  await service.reports('ROUTE_CHANGED')

  await service.command('route --reset')
  await service.place('new')
  await service.has(['new'])
})

it.each<[string, (url: string) => Promise<string>]>([
  ['under another spelling of its path', async (url) => url.replace('shop.db', './shop.db')],
  [
    'after a restore',
    async (url) => {
      const restored = await emptyAddress('sqlite')
      const file = openSqlite(url.slice('sqlite:'.length))
      file.exec(`vacuum into '${restored.slice('sqlite:'.length)}'`)
      file.close()
      return restored
    },
  ],
  [
    'after an import into PostgreSQL',
    async (url) => {
      const imported = await emptyAddress('postgres')
      expect(await holdfast(['store', 'import', url, '--store', imported])).toMatchObject({ code: 0 })
      return imported
    },
  ],
])('a service recognizes its queue database as the same one %s', async (_, move) => {
  const { queueUrl, deploy } = await open()
  const service = deploy(await move(queueUrl))
  service.billing()()
  await service.place('new')
  await service.has(['waiting', 'new'])
  expect(service.warnings).toEqual([])
})

it('starts a worker without consumers while the queue is unreachable', async () => {
  const { deploy } = await open()
  const [port] = await freePorts(1)
  const service = deploy(`postgres://app@127.0.0.1:${port}/events`)
  await service.hf.worker([]).start()
  expect(service.warnings.join()).not.toContain('ROUTE_CHANGED')
})
