/** These tests use factories instead of decorators. examples/apps/nestjs-prisma covers the `@` syntax. */
import { AsyncLocalStorage } from 'node:async_hooks'
import { setTimeout as sleep } from 'node:timers/promises'
import { type DynamicModule, Logger, type Provider } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { type Holdfast, silentLog, type Worker } from 'holdfast'
import { holdfast as onKysely } from 'holdfast/kysely'
import {
  HOLDFAST,
  HOLDFAST_WORKER,
  HoldfastHealthIndicator,
  HoldfastModule,
  type HoldfastModuleOptions,
} from 'holdfast/nestjs'
import { holdfast } from 'holdfast/pg'
import { Kysely, PostgresDialect, type Transaction } from 'kysely'
import type pg from 'pg'
import { expect, it, onTestFinished } from 'vitest'
import { z } from 'zod'
import { freshPool } from '#support/postgres'
import { internalsOf } from '../../../src/api/internals.ts'
import { deferred } from '../../../src/core/time/deferred.ts'

type Hf = Holdfast<pg.PoolClient>

const ordersOf = <Tx>(hf: Holdfast<Tx>) => hf.topic('orders', { events: { placed: z.number() }, key: String })
const bill = (tx: pg.PoolClient, id: number): unknown => tx.query('insert into invoice values ($1)', [id])
const billing = (hf: Hf, placed = bill) => ordersOf(hf).consumer('billing', { placed })
const provider = (provide: string, useFactory: (hf: Hf) => unknown): Provider => ({
  provide,
  inject: [HOLDFAST],
  useFactory,
})
const Billing = provider('billing', (hf) => ({ consumer: billing(hf) }))

async function create(providers: Provider[], ...imports: DynamicModule[]) {
  return (await createScript(providers, ...imports)).enableShutdownHooks(['SIGUSR2'])
}

async function createScript(providers: Provider[], ...imports: DynamicModule[]) {
  let isClosed = false
  const app = await NestFactory.createApplicationContext(
    {
      module: class App {
        onApplicationShutdown() {
          isClosed = true
        }
      },
      imports,
      providers,
    },
    { logger: false, abortOnError: false },
  )
  // NestJS 11 runs the shutdown hooks again if an application is closed twice.
  onTestFinished(() => (isClosed ? undefined : app.close()))
  return app
}

async function open() {
  const { pool, drop } = await freshPool()
  onTestFinished(drop)
  await pool.query('create table invoice (id integer)')
  const invoices = async () =>
    (await pool.query('select id from invoice order by id')).rows.map(({ id }) => id)
  return { pool, invoices, hf: holdfast(pool, { log: silentLog }) }
}

async function start(providers: Provider[], options: Partial<HoldfastModuleOptions> = {}) {
  const { hf, ...database } = await open()
  await hf.migrate()
  const app = await create(providers, HoldfastModule.forRoot({ hf, ...options }))
  return {
    ...database,
    hf,
    app,
    publish: (id: number) => hf.transaction((tx) => ordersOf(hf).publish(tx, 'placed', id)),
  }
}

/** Opens the application without a server, with one pending job. */
async function openScript(options: Partial<HoldfastModuleOptions> = {}) {
  const { pool } = await open()
  const warnings: string[] = []
  const hf = holdfast(pool, { log: { ...silentLog, warn: (line: string) => void warnings.push(line) } })
  await hf.migrate()
  const mail = hf.job('mail', () => 'here')
  const pending = await mail.start(hf, undefined)
  const app = await createScript([provider('mail', () => mail)], HoldfastModule.forRoot({ hf, ...options }))
  return { pool, app, pending, warnings }
}

it('runs no pending work in a script, says how to start the worker, and starts it with the shutdown hooks', async () => {
  const { app, pending, warnings } = await openScript()
  const remedy = expect.stringContaining('enableShutdownHooks')
  await expect(pending.result()).rejects.toMatchObject({ code: 'CONFIG_INVALID', message: remedy })
  await expect.poll(() => warnings).toEqual([remedy]) // it has its own timer, which may fire after the rejection
  expect(await pending.state()).toBe('queued')
  app.enableShutdownHooks(['SIGUSR2'])
  expect(await pending.result()).toBe('here')
})

it('runs no work in a script because another application of the process has shutdown hooks', async () => {
  await create([])
  const { pending } = await openScript()
  await expect(pending.result()).rejects.toMatchObject({ code: 'CONFIG_INVALID' })
})

it('lets a script wait for the work of another process', async () => {
  const { pool, pending, warnings } = await openScript()
  const other = holdfast(pool, { log: silentLog })
  onTestFinished(() => other.close())
  const released = deferred<string>()
  await other.worker([other.job('mail', () => released.promise)]).start()
  const result = pending.result()
  await expect.poll(() => warnings).toHaveLength(1)
  await sleep(1_500) // the check of this wait must find the other process
  released.resolve('there')
  expect(await result).toBe('there')
})

it('starts the worker of an application without a server, with autostart: true', async () => {
  expect(await (await openScript({ autostart: true })).pending.result()).toBe('here')
})

it('runs each definition once, whether it is a field or a provider, and calls no getter', async () => {
  const audit = provider('audit', (hf) =>
    ordersOf(hf).consumer('audit', { placed: (tx, id) => bill(tx, -id) }),
  )
  const odd = provider('odd', () => Object.defineProperty({}, 'broken', { get: () => expect.unreachable() }))
  const others = [
    { provide: 'alias', useExisting: 'billing' },
    { provide: 'nothing', useValue: null },
  ]
  const { publish, invoices } = await start([Billing, audit, odd, ...others])
  await publish(1)
  await expect.poll(invoices).toEqual([-1, 1])
})

it.each([true, false])(
  "if a provider has its own worker for a job, the module's default worker does not run that job (autostart: %s)",
  async (autostart) => {
    let [running, most, done] = [0, 0, 0]
    async function convert(): Promise<void> {
      most = Math.max(most, ++running)
      await sleep(20)
      running--
      done++
    }
    const mediaOf = (hf: Hf) => {
      const [video, audio] = [hf.job('video', convert), hf.job('audio', convert)]
      const upload = hf.job('upload', (_: undefined, { transaction }) =>
        transaction('split', async (tx) => {
          for (const job of [video, audio]) await job.startMany(tx, Array(10).fill({ input: undefined }))
        }),
      )
      return { upload, video, audio, worker: hf.worker([video, audio], { concurrency: 2 }) }
    }
    const { app, hf } = await start([provider('media', mediaOf)], { autostart })
    const media = app.get<ReturnType<typeof mediaOf>>('media')
    const worker = app.get<Worker>(HOLDFAST_WORKER)
    await media.upload.start(hf, undefined)
    if (autostart) await expect.poll(() => done).toBe(20)
    else await worker.drain()
    expect([done, most <= 2]).toEqual([20, true])
    if (!autostart) return
    await expect.poll(() => worker.health().state).toBe('working')
    await media.worker.stop()
    expect(worker.health().state).toBe('stopped')
  },
)

it.each(['constructor', 'onApplicationBootstrap'])(
  'fails at startup if a provider starts a worker in its %s without storing that worker in a field',
  async (place) => {
    const hidden = provider('hidden', (hf) => {
      const video = hf.job('video', () => {})
      const begin = () => hf.worker([video], { concurrency: 2 }).start()
      onTestFinished(() => hf.close())
      return place === 'constructor'
        ? begin().then(() => ({ video }))
        : { video, onApplicationBootstrap: begin }
    })
    await expect(start([hidden])).rejects.toThrow(/job "video".*field/)
  },
)

it('HoldfastModule fails to start with duplicate consumer names, a second import, an unknown option or no pool', async () => {
  const { hf, pool } = await open()
  const root = (options: object = {}) => HoldfastModule.forRoot({ hf, ...options })
  await expect(create([Billing, provider('again', billing)], root())).rejects.toThrow('listed twice')
  await expect(create([], root(), root())).rejects.toThrow('import it once')
  expect(() => root({ drain: 1 })).toThrow('unknown option "drain"')
  const withoutPool = onKysely(new Kysely({ dialect: new PostgresDialect({ pool }) }))
  await expect(create([], root({ hf: withoutPool }))).rejects.toThrow('need the pool option')
})

it('a handler writes exactly once through a service that gets its transaction from AsyncLocalStorage', async () => {
  const { pool, invoices } = await open()
  type Schema = { invoice: { id: number } }
  const db = new Kysely<Schema>({ dialect: new PostgresDialect({ pool }) })
  const context = new AsyncLocalStorage<Transaction<Schema>>()
  const transactional = (work: (tx: Transaction<Schema>) => Promise<unknown>) => {
    const open = context.getStore()
    return open ? work(open) : db.transaction().execute((tx) => context.run(tx, work, tx))
  }
  const hf = onKysely(db, { pool, log: silentLog, transaction: transactional })
  await hf.migrate()
  const consumer = ordersOf(hf).consumer(
    'billing',
    {
      async placed(_, id, { attempt }) {
        await transactional((tx) => tx.insertInto('invoice').values({ id }).execute())
        if (attempt === 1) throw new Error('on purpose')
      },
    },
    { retry: { initialDelayMs: 1, maxDelayMs: 1 } },
  )
  const database = {
    module: class Database {},
    providers: [{ provide: 'hf', useValue: hf }],
    exports: ['hf'],
  }
  const app = await create(
    [{ provide: 'billing', useValue: { consumer } }],
    HoldfastModule.forRootAsync({ imports: [database], inject: ['hf'], useFactory: async (hf) => hf }),
  )
  const ids = Array.from({ length: 10 }, (_, id) => id)
  for (const id of ids) await transactional((tx) => ordersOf(hf).publish(tx, 'placed', id))
  await expect.poll(async () => (await app.get<Worker>(HOLDFAST_WORKER).drain()) && invoices()).toEqual(ids)
})

it('the worker starts after all NestJS providers, and finishes its handlers before any provider is destroyed', async () => {
  const events: string[] = []
  const [entered, closing] = [deferred<void>(), deferred<void>()]
  const slow = provider('slow', (hf) =>
    billing(hf, async (tx, id) => {
      entered.resolve()
      await closing.promise
      await bill(tx, id)
      events.push('handled')
    }),
  )
  const hooks = (worker: Worker) => ({
    onApplicationBootstrap: () => events.push(worker.health().state),
    onModuleDestroy: () => events.push('provider destroyed'),
    beforeApplicationShutdown: () => publish(2), // a request in flight
    onApplicationShutdown: () => publish(3).catch(({ code }) => events.push(code)),
  })
  const { app, pool, publish, invoices } = await start([
    slow,
    { provide: 'hooks', inject: [HOLDFAST_WORKER], useFactory: hooks },
  ])
  await publish(1)
  await entered.promise
  const closed = app.close()
  closing.resolve()
  await closed
  expect(events).toEqual(['stopped', 'handled', 'provider destroyed', 'STORE_CLOSED'])
  expect(await invoices()).toEqual([1])
  expect((await pool.query('select from holdfast.holdfast_outbox')).rowCount).toBe(1)
})

it('the health indicator is live but not working until the tables exist, and no longer live after the store is closed', async () => {
  const { hf } = await open()
  const health = (await create([Billing], HoldfastModule.forRoot({ hf }))).get(HoldfastHealthIndicator)
  await expect
    .poll(() => health.isWorking().holdfast)
    .toMatchObject({ status: 'down', lastError: expect.stringContaining('SCHEMA_VERSION_MISMATCH') })
  expect(health.isLive('events')).toMatchObject({ events: { status: 'up' } })
  await hf.migrate()
  await expect.poll(() => health.isWorking().holdfast?.status).toBe('up')
  await internalsOf('test', hf).store.close()
  await expect.poll(() => health.isLive().holdfast?.status).toBe('down')
})

it('runs nothing with autostart: false, until the worker is drained', async () => {
  const { app, publish, invoices } = await start([Billing], { autostart: false })
  const worker = app.get<Worker>(HOLDFAST_WORKER)
  await publish(1)
  expect(worker.health().state).toBe('stopped')
  await worker.drain()
  expect(await invoices()).toEqual([1])
})

it('finds definitions in arrays, Maps, Sets and object literals, even if they are nested or contain themselves', async () => {
  const ran: string[] = []
  const jobs = new Map<string, ReturnType<Hf['job']>>()
  function define(hf: Hf, name: string) {
    jobs.set(
      name,
      hf.job(name, () => void ran.push(name)),
    )
    return jobs.get(name)
  }
  const queues = provider('queues', (hf) => {
    const list: unknown[] = [define(hf, 'array')]
    list.push(list)
    return {
      list,
      byName: new Map([['a', [define(hf, 'map')]]]),
      set: new Set([define(hf, 'set')]),
      named: { mail: define(hf, 'object') },
    }
  })
  const { hf } = await start([queues, provider('list', (hf) => [define(hf, 'provider')])])
  for (const job of jobs.values()) await job.start(hf, undefined)
  await expect.poll(() => ran.toSorted()).toEqual(['array', 'map', 'object', 'provider', 'set'])
})

it("keeps the subject and the cause in the message for NestJS's logger, which may drop the fields", async () => {
  const messages: unknown[] = []
  const write = (message: unknown) => void messages.push(message)
  const { pool } = await open()
  const hf = holdfast(pool, { log: new Logger('Holdfast') })
  await hf.migrate()
  Logger.overrideLogger({ log() {}, warn: write, error: write })
  onTestFinished(() => Logger.overrideLogger(false))
  const mail = hf.job('mail', () => Promise.reject(new Error('no route')), { retry: { maxAttempts: 1 } })
  await mail.start(hf, undefined, { id: 'a' })
  await hf.worker([mail]).drain()
  expect(messages).toEqual([
    expect.stringMatching(/^job failed permanently.*\(job=a, name=mail.*: no route$/),
  ])
})
