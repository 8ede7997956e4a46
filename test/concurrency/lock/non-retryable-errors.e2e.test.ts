import { randomUUID } from 'node:crypto'
import { promisify } from 'node:util'
import { Etcd3 } from 'etcd3'
import { etcdLocks } from 'holdfast/etcd'
import { createLocks } from 'holdfast/lock'
import { redisLocks } from 'holdfast/redis'
import { zookeeperLocks } from 'holdfast/zookeeper'
import { Cluster, Redis, type RedisOptions } from 'ioredis'
import zookeeper from 'node-zookeeper-client'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { campaign, locksOn } from '#support/on-store'
import { freePorts } from '#support/ports'
import {
  describeWith,
  findBinary,
  type OwnServer,
  ownEtcd,
  ownRedis,
  zookeeperServer,
} from '#support/servers'
import { openStoreAt } from '#support/store-at'
import { freshStore } from '#support/stores'
import { until } from '#support/wait'
import type { LockEngine } from '../../../src/concurrency/lock/engine.ts'
import { storeLocks } from '../../../src/concurrency/lock/store/store-engine.ts'
import { silentLog } from '../../../src/core/diagnostics/log.ts'
import { aborted } from '../../../src/core/time/abort.ts'

async function expectNoRetry(
  engine: LockEngine,
  message: RegExp,
  code = 'LOCK_ENGINE_UNUSABLE',
): Promise<void> {
  await using locks = locksOn(engine)
  const enqueue = vi.spyOn(engine, 'enqueue')
  await expect(locks.acquire('job', { waitTimeoutMs: 5_000 })).rejects.toMatchObject({
    code,
    message: expect.stringMatching(message),
  })
  expect(enqueue).toHaveBeenCalledTimes(1)
}

const installed = (name: string) =>
  findBinary(name) === undefined ? { missing: `${name} is not installed` } : { url: '' }

async function forThisTest(starting: Promise<OwnServer | undefined>): Promise<string> {
  const server = (await starting) as OwnServer
  onTestFinished(() => server.kill())
  return server.url
}

describe('acquire on PostgreSQL', () => {
  it.each([
    [{ username: 'unknown_user' }, /rejected the login/, 'STORE_UNAVAILABLE'],
    [{ pathname: '/unknown_database' }, /does not have the .*database/, 'STORE_UNAVAILABLE'],
    [{ search: 'options=-c%20role%3Dpg_monitor' }, /lacks a privilege/, 'STATEMENT_FAILED'],
  ])(
    'fails without a retry if the connection string is changed to have %o',
    async (change, message, code) => {
      await using opened = await freshStore('postgres')
      await using wrong = openStoreAt(Object.assign(new URL(opened.at), change).href)
      await expectNoRetry(storeLocks(wrong.store), message, code)
    },
  )
})

describeWith(installed('redis-server'), 'acquire on Redis', () => {
  function connect(url: string, options: Omit<RedisOptions, 'replyMapping'> = {}): Redis {
    const client = new Redis(url, options).on('error', () => {})
    onTestFinished(() => client.disconnect())
    return client
  }

  it.each([
    ['config set requirepass secret', /check user and password/],
    ['acl setuser default -@scripting', /ACL/],
    ['acl setuser default -time', /ACL/],
    ['acl setuser default resetkeys', /ACL/],
    ['replicaof 127.0.0.1 1', /connect to the primary/],
    ['hset {holdfast}:lock:job a b', /wrong type/],
    ['set {holdfast}:lock:job foreign', /wrong type/],
    ['set {holdfast}:token foreign', /wrong type/],
  ])('fails without a retry after the Redis command "%s"', async (line, message) => {
    const url = await forThisTest(ownRedis())
    const [command = '', ...args] = line.split(' ')
    await connect(url).call(command, ...args)
    await expectNoRetry(redisLocks(connect(url)), message)
  })

  it('leaves the queue if the user lacks the permission to subscribe', async () => {
    const client = connect(await forThisTest(ownRedis()))
    await client.call('acl', 'setuser', 'default', 'resetchannels')
    await using locks = locksOn(redisLocks(client))
    await locks.acquire('job')
    await expectNoRetry(redisLocks(client), /channels/)
    expect((await locks.show('job'))?.waiters).toEqual([])
  })

  it('fails without a retry with a wrong password or a closed client', async () => {
    const client = connect(await forThisTest(ownRedis()), { username: 'ann', password: 'wrong' })
    await expectNoRetry(redisLocks(client), /check user and password/)
    const closed = connect('redis://127.0.0.1:1', { lazyConnect: true })
    closed.disconnect()
    await expectNoRetry(redisLocks(closed), /closed/)
  })

  it('an election candidate keeps retrying after a permission error until an operator has fixed it', async () => {
    const client = connect(await forThisTest(ownRedis()))
    await client.call('acl', 'setuser', 'default', '-@scripting')
    const log = { ...silentLog, warn: vi.fn() }
    await using locks = locksOn(redisLocks(client), { log })
    await using candidate = campaign(locks, 'job', (term) => aborted(term.signal))
    await until(() => log.warn.mock.calls.length > 0)
    await client.call('acl', 'setuser', 'default', '+@all')
    await until(() => candidate.term)
  })

  it('works on a cluster with the default prefix, and explains the fix for other prefixes', async () => {
    const busPorts = await freePorts(2)
    const urls: string[] = []
    for (const port of busPorts)
      urls.push(await forThisTest(ownRedis(['--cluster-enabled', 'yes', '--cluster-port', `${port}`])))
    const [one, two] = urls.map((url) => connect(url)) as [Redis, Redis]
    await one.call('cluster', 'addslotsrange', 0, 0)
    await two.call('cluster', 'addslotsrange', 1, 16_383)
    await one.call('cluster', 'meet', '127.0.0.1', `${two.options.port}`, `${busPorts[1]}`)
    for (const node of [one, two])
      await until(async () => (await node.cluster('INFO')).includes('cluster_state:ok'))
    const cluster = new Cluster(urls)
    onTestFinished(() => cluster.disconnect())

    await using ann = locksOn(redisLocks(cluster))
    await using ben = locksOn(redisLocks(cluster))
    const first = await ann.acquire('{a}', { ttlMs: 600_000 })
    const waiting = ben.acquire('{a}', { ttlMs: 600_000 })
    await until(async () => (await ann.show('{a}'))?.waiters.length === 1)
    // A command without a key would go to a random node.
    for (let i = 0; i < 20; i++) expect(await ann.list()).toMatchObject([{ name: '{a}' }])
    await first.release()
    await waiting

    await expectNoRetry(redisLocks(cluster, { prefix: 'app:' }), /prefix with a hash tag/)
    await expectNoRetry(redisLocks(one), /Redis.Cluster/)
  })
})

describeWith(installed('etcd'), 'acquire on etcd', () => {
  it('fails without a retry on keys written by another program, wrong credentials, missing permissions and a closed client', async () => {
    const hosts = await forThisTest(ownEtcd())
    const connect = (password?: string): Etcd3 => {
      const client = new Etcd3({ hosts, ...(password && { auth: { username: 'ann', password } }) })
      onTestFinished(() => client.close())
      return client
    }
    const admin = connect()
    await admin.put('holdfast/locks/job/x').value('foreign')
    await expectNoRetry(etcdLocks(admin), /no other program/)
    expect(await admin.getAll().keys()).toEqual(['holdfast/locks/job/x'])
    await admin.user('ann').create('secret')
    await (await admin.user('root').create('secret')).addRole('root')
    await admin.auth.authEnable()
    await expectNoRetry(etcdLocks(connect()), /check user and password/)
    await expectNoRetry(etcdLocks(connect('wrong')), /check user and password/)
    await expectNoRetry(etcdLocks(connect('secret')), /readwrite/)
    admin.close()
    await expectNoRetry(etcdLocks(admin), /closed/)
  })
})

describeWith(await zookeeperServer(), 'acquire on ZooKeeper', (url) => {
  const open = (chroot = '') => zookeeper.createClient(url + chroot, { sessionTimeout: 10_000 })
  const { ACL, CreateMode } = zookeeper as unknown as Record<'ACL' | 'CreateMode', Record<string, unknown>>

  it.each([
    ['read-only', ACL.READ_ACL_UNSAFE, /ACL of the root/],
    ['ephemeral', CreateMode.EPHEMERAL, /ephemeral/],
  ])('fails without a retry if the root is %s', async (_, setting, message) => {
    const [admin, root] = [open(), `/${randomUUID()}`]
    admin.connect()
    onTestFinished(() => admin.close())
    await promisify((done: (error: unknown) => void) => admin.create(root, setting as never, done))()
    await expectNoRetry(zookeeperLocks(open, { root }), message)
  })

  it('needs no permission above the root, and creates a root that is missing', async () => {
    const [admin, top] = [open(), `/${randomUUID()}`]
    admin.connect()
    onTestFinished(() => admin.close())
    const call = (method: 'create' | 'setACL', ...given: unknown[]) =>
      promisify((done: unknown) => Reflect.apply(admin[method], admin, [...given, done]))()
    for (const path of [top, `${top}/team`, `${top}/team/locks`]) await call('create', path)
    for (const path of [top, `${top}/team`]) await call('setACL', path, ACL.READ_ACL_UNSAFE, -1)
    for (const root of [`${top}/team/locks`, `${top}/team/locks/new/deep`]) {
      await using locks = createLocks({ engine: zookeeperLocks(open, { root }), fence: false })
      expect(await Promise.all(['a', 'a', 'b'].map((name) => locks.withLock(name, () => name)))).toHaveLength(
        3,
      )
    }
  })

  it('fails without a retry if the chroot does not exist', () =>
    expectNoRetry(
      zookeeperLocks(() => open('/missing')),
      /create that node/,
    ))

  it('fails without a retry if the login is rejected', async () => {
    const engine = zookeeperLocks(() => {
      const client = open()
      client.addAuthInfo('unknown-scheme', Buffer.from('ann'))
      return client
    })
    await expectNoRetry(engine, /addAuthInfo/)
  })
})
