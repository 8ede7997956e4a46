/** These tests call decorators as plain functions. examples/apps/nestjs-typeorm covers the `@` syntax. */
import { type DynamicModule, type Provider, Scope } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import {
  Consume,
  type ConsumeDecorator,
  HoldfastHealthIndicator,
  HoldfastModule,
  type HoldfastModuleOptions,
  HoldfastOutbox,
  HoldfastStore,
  type MessageOf,
} from 'holdfast/nestjs'
import { expect, it, onTestFinished } from 'vitest'
import { z } from 'zod'
import { freshStore } from '../../../../../test/support/stores.ts'
import { deferred } from '../../../src/core/time/deferred.ts'
import { defineTopics } from '../../../src/messaging/topics.ts'
import type { Transaction } from '../../../src/store/store.ts'

const topics = defineTopics({ placed: { schema: z.object({ id: z.number() }) } })
type Placed = MessageOf<typeof topics, 'placed'>

function handlerClass(
  work: (tx: Transaction, input: never) => unknown = () => {},
  options: Parameters<typeof Consume>[1] = { topic: 'placed' },
) {
  class Billing {
    readonly #work = work
    async handle(tx: Transaction, input: never) {
      await this.#work(tx, input)
    }
  }
  Consume('billing', options)(Billing.prototype, 'handle', { value: Billing.prototype.handle })
  return Billing
}

async function create(providers: Provider[], ...imports: DynamicModule[]) {
  const app = await NestFactory.createApplicationContext(
    { module: class App {}, imports, providers },
    { logger: false, abortOnError: false },
  )
  onTestFinished(() => app.close())
  return app
}

async function open(options?: Parameters<typeof freshStore>[1]) {
  const opened = await freshStore('postgres', options)
  onTestFinished(async () => await opened[Symbol.asyncDispose]())
  return opened.store
}

async function start(providers: Provider[], options: Partial<HoldfastModuleOptions> = {}) {
  const store = options.store ?? (await open())
  await store.execute('create table invoice (id integer)')
  const app = await create(providers, HoldfastModule.forRoot({ store, topics, ...options }))
  const outbox = app.get<HoldfastOutbox<typeof topics>>(HoldfastOutbox)
  return {
    app,
    outbox,
    health: app.get(HoldfastHealthIndicator),
    publish: (id: number) =>
      store.transaction((tx) => outbox.publish(tx, { topic: 'placed', payload: { id } })),
    invoices: () => store.read('select id from invoice'),
  }
}

const bill = (tx: Transaction, { payload }: Placed) =>
  tx.execute('insert into invoice values ($1)', [payload.id])
const Billing = handlerClass(bill)

it.each<[string, Provider[]]>([
  ['a class', [Billing]],
  ['a subclass', [class extends Billing {}]],
  ['a factory', [{ provide: 'billing', useFactory: () => new Billing() }]],
  ['a class with an alias', [Billing, { provide: 'alias', useExisting: Billing }]],
  [
    'a class with batches',
    [handlerClass((tx, [first]: [Placed]) => bill(tx, first), { topic: 'placed', batch: {} })],
  ],
])('calls the handler of %s', async (_, providers) => {
  const { publish, invoices } = await start([...providers, { provide: 'nothing', useValue: null }])
  await publish(1)
  await expect.poll(invoices).toEqual([{ id: 1 }])
})

it.each<[string, Provider[], object]>([
  ['is not declared', [handlerClass(bill, { topic: 'misspelled' })], {}],
  ['a consumer named "billing" exists', [Billing, handlerClass()], {}],
  ['must be a singleton', [{ provide: Billing, useClass: Billing, scope: Scope.REQUEST }], {}],
  ['must be a singleton', [{ provide: Billing, useClass: Billing, scope: Scope.TRANSIENT }], {}],
  ['unknown option "drain"', [], { drain: 1 }],
  ['concurrency must be', [Billing], { consumers: { concurrency: 0 } }],
])('refuses to start: %s', async (problem, providers, options) => {
  await expect(start(providers, options)).rejects.toThrow(problem)
})

it('refuses a second import', async () => {
  const options = { store: await open() }
  await expect(create([], HoldfastModule.forRoot(options), HoldfastModule.forRoot(options))).rejects.toThrow(
    'import it once',
  )
})

it('refuses a static method', () => {
  expect(() => Consume('billing', { topic: 'placed' })(Billing, 'bill', { value: bill })).toThrow(
    'instance method',
  )
})

it('injects providers of other modules into an asynchronous factory', async () => {
  const store = await open()
  const database = {
    module: class Database {},
    providers: [{ provide: 'store', useValue: store }],
    exports: ['store'],
  }
  const app = await create(
    [],
    HoldfastModule.forRootAsync({
      imports: [database],
      inject: ['store'],
      useFactory: async (store) => ({ store }),
    }),
  )
  expect(app.get(HoldfastStore)).toBe(store)
})

it('starts after all providers, and finishes its handlers before a provider is destroyed', async () => {
  const events: string[] = []
  const [entered, closing] = [deferred<void>(), deferred<void>()]
  const Slow = handlerClass(async (tx, message) => {
    entered.resolve()
    await closing.promise
    await bill(tx, message)
    events.push('handled')
  })
  const hooks = (outbox: HoldfastOutbox) => ({
    // Throws if the outbox has started.
    onApplicationBootstrap: () => void outbox.consumer('late', { topic: 'placed', handler: async () => {} }),
    onModuleDestroy: () => events.push('provider destroyed'),
    beforeApplicationShutdown: () => publish(2), // a request in flight
    onApplicationShutdown: () => events.push('pool closed'),
  })
  const { app, outbox, publish, invoices } = await start(
    [Slow, { provide: 'hooks', inject: [HoldfastOutbox], useFactory: hooks }],
    { onShutdown: () => events.push('onShutdown') },
  )
  await publish(1)
  await entered.promise
  const closed = app.close()
  closing.resolve()
  await closed
  expect(events).toEqual(['handled', 'provider destroyed', 'onShutdown', 'pool closed'])
  expect(await invoices()).toEqual([{ id: 1 }])
  expect(await outbox.stats()).toMatchObject({ backlog: 1 })
})

it('starts without its tables, and is live but not working', async () => {
  const { health } = await start([Billing], { store: await open({ tables: [] }) })
  await expect
    .poll(() => health.isWorking().holdfast)
    .toMatchObject({ status: 'down', lastError: expect.stringContaining('SCHEMA_REVISION') })
  expect(health.isLive('events')).toMatchObject({ events: { status: 'up' } })
})

it('is not live after a part has ended', async () => {
  const { app, outbox, health } = await start([Billing])
  await outbox.ready
  expect(health.isWorking().holdfast?.status).toBe('up')
  await app.get(HoldfastStore).close()
  await expect.poll(() => health.isLive().holdfast?.status).toBe('down')
})

it('waits for outbox.start() with autostart: false', async () => {
  const { outbox, publish, invoices } = await start([], { autostart: false })
  outbox.consumer('billing', { topic: 'placed', handler: bill })
  await publish(1)
  await outbox.start()
  await expect.poll(invoices).toEqual([{ id: 1 }])
})

it('lets the compiler check topics and payloads', () => {
  const OnMessage: ConsumeDecorator<typeof topics> = Consume
  const other = async (_tx: Transaction, _message: { payload: { id: string } }) => {}
  OnMessage('billing', { topic: 'placed' })({}, 'bill', { value: bill })
  // @ts-expect-error the topic is not declared
  OnMessage('billing', { topic: 'misspelled' })
  // @ts-expect-error the id is a number
  OnMessage('billing', { topic: 'placed' })({}, 'other', { value: other })
})
