/** `holdfast serve` with brokers and lock servers. The Python suite covers transactions, retries and kills. */
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { json } from 'node:stream/consumers'
import * as v from 'valibot'
import { expect, it, onTestFinished } from 'vitest'
import {
  describeWith,
  etcdServer,
  natsServer,
  rabbitmqServer,
  redisServer,
  zookeeperServer,
} from '#support/servers'
import { holdfast } from '../../src/index.ts'
import { acquireLock, decodeId, nextIds } from '../../src/primitives/thrift/idl.ts'
import { holdfast as cli } from '../cli/run.ts'
import { serve, writeConfig } from '../cli/serving.ts'

it.each([
  ['{\n"token": "hunter2" "store"}', /not valid JSON in line 2/],
  // biome-ignore lint/suspicious/noTemplateCurlyInString: the syntax of the configuration
  [{ store: '${NOT_SET}' }, /needs the environment variable NOT_SET/],
  [{ store: 'mysql://root:hunter2@db' }, /store must be postgres/],
  [{ service: {} }, /unknown option "service"/],
  [{ services: { a: { url: 'thrift://a' } } }, /service "a".*url must be/s],
  [{ services: { a: { url: 'http://a', token: 'hunter2' } } }, /token must be/],
  [{ services: { a: { url: 'http://a', topic: 'orders' } } }, /unknown option "topic"/],
  [{ services: { a: { url: 'http://a', token: 'hunter2hunter2\nhunter2' } } }, /token must be/],
  [{ listen: { token: ['a token for the tests', 'hunter2'] } }, /token must be/],
  [{ listen: { token: [] } }, /token must be/],
  [{ listen: {} }, /listen.token is missing.*"unauthenticated"/s],
  [{ listen: { port: 0 } }, /listen.token is missing/],
  [{ listen: { host: '0.0.0.0', token: 'unauthenticated' } }, /needs a token/],
])('rejects the configuration %j without showing secrets', async (config, message) => {
  const { code, err } = await cli(['serve', writeConfig(config).file('holdfast.json')])
  expect(err).toMatch(message)
  expect(err).not.toContain('hunter2')
  expect(code).not.toBe(0)
})

for (const [scheme, server] of [
  ['redis', await redisServer()],
  ['etcd', await etcdServer()],
  ['zookeeper', await zookeeperServer()],
] as const)
  describeWith(server, `with locks in ${scheme}`, (url) => {
    it('serve grants locks that other processes can see, and decodes the ids that it has generated', async () => {
      const locks = `${scheme}://${url.replace(/^\w+:\/\//, '')}`
      const { client, stop } = await serve({ locks, ids: { key: '0123456789abcdef' } })
      const name = randomUUID()
      const { success: held } = await client.call(acquireLock, { name, ttlMs: 20_000 })
      expect((await cli(['locks', 'show', name, '--locks', locks])).out).toContain(held?.holder)
      const [first = 0n, id = 0n] = (await client.call(nextIds, { count: 2 })).success ?? []
      const { sequence = -2n } = (await client.call(decodeId, { id: first })).success ?? {}
      expect(await client.call(decodeId, { id })).toEqual({
        success: { instance: 0, sequence: sequence + 1n },
      })
      await stop()
    })
  })

for (const [name, server] of [
  ['NATS', await natsServer()],
  ['RabbitMQ', await rabbitmqServer()],
] as const)
  describeWith(server, `with ${name}`, (url) => {
    it('carries the events of another database through the broker to an endpoint, in order', async () => {
      const seen: unknown[] = []
      const http = createServer(async (request, response) => {
        seen.push(((await json(request)) as { payload: { data: number } }).payload.data)
        response.end('{"handled":true}')
      })
      await once(http.listen(0, '127.0.0.1'), 'listening')
      onTestFinished(() => void http.close())
      const topic = `t${randomUUID().slice(0, 8)}`
      const kitchen = { url: `http://127.0.0.1:${(http.address() as AddressInfo).port}`, topics: [topic] }
      const served = await serve({
        databases: ['sqlite:shop.db'],
        broker: { url, options: { createTopics: true } },
        services: { kitchen },
      })
      const hf = holdfast(`sqlite:${served.folder.file('shop.db')}`)
      onTestFinished(() => hf.close())
      const orders = hf.topic(topic, { events: { placed: v.number() }, key: () => 'k' })
      for (const n of [1, 2, 3]) await hf.transaction((tx) => orders.publish(tx, 'placed', n))
      await expect.poll(() => (seen.length < 3 ? served.log() : seen)).toEqual([1, 2, 3])
      await served.stop()
    })
  })
