/** Runs the README's recipe "Instead of replicas" on three nodes, each with its own database. */
import { randomUUID } from 'node:crypto'
import { readFileSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { join } from 'node:path'
import { json } from 'node:stream/consumers'
import { expect, it, onTestFinished } from 'vitest'
import { tempFolder } from '#support/files'
import { freePorts, isListening } from '#support/ports'
import { freshPool } from '#support/postgres'
import { tcpProxy } from '#support/tcp-proxy'
import { until } from '#support/wait'
import { serve } from '../../cli/serving.ts'
import { listen } from '../../participant/listen.ts'
import { readBlocks } from '../docs/blocks.ts'
import { packageFolder, runPython, startPython } from './python.ts'

const TOKEN = randomUUID()
const readme = readFileSync(join(packageFolder, 'README.md'), 'utf8')
const section = readme.slice(readme.indexOf('### Instead of replicas'))

async function openNode(name: string, port: number) {
  const { url, pool, drop } = await freshPool({}, 'migrated')
  const folder = tempFolder('copies')
  onTestFinished(() => drop().finally(folder.remove))
  await pool.query(`create table ${/a table `([^`]+)`/.exec(section)?.[1]}`)
  const recipe = `import os
os.environ.update(${JSON.stringify({ NODE: name, DATABASE_URL: url, TOKEN })})
${readBlocks(section)[0]?.text}
`
  writeFileSync(
    folder.file('node.py'),
    `${recipe}
from wsgiref import simple_server
simple_server.WSGIRequestHandler.log_message = lambda *_: None
simple_server.make_server("127.0.0.1", ${port}, service.wsgi).serve_forever()`,
  )
  return {
    url,
    service: { url: `http://127.0.0.1:${port}`, token: TOKEN, topics: ['copies'] },
    async start() {
      const started = startPython(folder.file('node.py'))
      await until(() => isListening(port))
      return started
    },
    put: (value: string) => runPython('-c', `${recipe}\nwith connect() as db: put(db, "menu", "${value}")`),
    async values(key = 'menu'): Promise<string[]> {
      const { rows } = await pool.query('select versions from copy where key = $1', [key])
      return (rows[0]?.versions ?? []).map(({ value }: { value: string }) => value).sort()
    },
  }
}

it('keeps copies that agree despite duplicates, reordering and a node that is down', async () => {
  const [first = 0, second = 0, third = 0] = await freePorts(3)
  const north = await openNode('north', first)
  const south = await openNode('south', second)
  const west = await openNode('west', third)
  const [, , westProcess] = await Promise.all([north.start(), south.start(), west.start()])
  const link = new URL(west.url)
  await using proxy = await tcpProxy({ target: { host: link.hostname, port: Number(link.port) } })
  link.port = String(proxy.port)

  const events = new Map<string, object>()
  await using recorder = await listen(
    createServer(async (request, response) => {
      const event = (await json(request)) as { payload: { data: { value: string } } }
      events.set(event.payload.data.value, event)
      response.end('{"handled":true}')
    }),
  )
  const server = await serve({
    databases: [north.url, south.url, link.href],
    services: {
      north: north.service,
      south: south.service,
      west: west.service,
      recorder: { url: recorder.url, topics: ['copies'] },
    },
  })
  async function expectOn(nodes: (typeof north)[], values: string[]): Promise<void> {
    for (const node of nodes) await expect.poll(() => node.values()).toEqual(values)
  }

  await north.put('soup')
  await expectOn([north, south, west], ['soup'])

  await westProcess.kill()
  proxy.refuse()
  proxy.cut()
  await north.put('salad')
  await expectOn([north, south], ['salad'])
  await south.put('pasta')
  await expectOn([north, south], ['pasta'])
  await west.put('pizza')
  await expectOn([west], ['pizza'])

  proxy.heal()
  await west.start()
  await expectOn([north, south, west], ['pasta', 'pizza'])
  await north.put('stew')
  await expectOn([north, south, west], ['stew'])
  await until(() => events.size === 5)
  await server.stop()

  // Delivers the same writes to a new key. Each has a new id, so that the recipe itself must ignore the duplicates.
  async function valuesAfter(order: string): Promise<string[]> {
    for (const value of order.split(' ')) {
      const response = await fetch(`${south.service.url}/events`, {
        method: 'POST',
        headers: { authorization: `Bearer ${TOKEN}`, 'content-type': 'application/json' },
        body: JSON.stringify({ ...events.get(value), id: randomUUID(), key: order }),
      })
      expect(await response.json()).toEqual({ handled: true })
    }
    return south.values(order)
  }
  expect(await valuesAfter('pizza pasta salad soup pasta pizza')).toEqual(['pasta', 'pizza'])
  expect(await valuesAfter('salad pizza soup salad pasta salad')).toEqual(['pasta', 'pizza'])
  expect(await valuesAfter('pizza stew pasta soup stew salad')).toEqual(['stew'])
})
