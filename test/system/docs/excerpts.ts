/** The programs that excerpts.e2e.test.ts runs. That file also has the helpers which `before` and `after` call. */
export interface Excerpt {
  /** The path of a page in docs, without its extension. */
  readonly page: string
  readonly what: string
  /** Words that only one block of the page contains. */
  readonly block: string
  /** The packages that it needs besides `pg` and `zod`. */
  readonly packages?: readonly string[]
  /** Statements that prepare the database, which already has Holdfast's tables. */
  readonly tables?: readonly string[]
  /** Replaces the addresses of the reader's servers. */
  readonly replace?: readonly (readonly [from: string, to: string])[]
  readonly before?: string
  readonly after: string
  readonly prints: readonly string[]
}

const ACCOUNT = "create table account as select 'ada' as id, 100 as balance"

export const EXCERPTS: readonly Excerpt[] = [
  {
    page: 'essentials/events',
    what: 'the consumer stores the payment',
    block: "orders.consumer('payments'",
    tables: ['create table payments (id text, total integer)'],
    after: "console.log(await waitFor(() => rows('select total from payments')))",
    prints: ['42'],
  },
  {
    page: 'essentials/idempotency-keys',
    what: 'the route places a repeated order once',
    block: 'idempotent(hf',
    tables: ['create table orders (id serial, dish text)'],
    before: "globalThis.userOf = async () => 'ada'",
    after: `
      for (const _ of [1, 2]) {
        const request = { method: 'POST', headers: { 'idempotency-key': 'k' }, body: '{"dish":"soup"}' }
        const response = await placeOrder(new Request('http://127.0.0.1/orders', request))
        console.log(response.status, await response.text())
      }`,
    prints: ['201 {"id":1}', '201 {"id":1}'],
  },
  {
    page: 'failures/errors',
    what: 'explain tells the errors apart',
    block: 'function explain',
    tables: ['create table seat (id text primary key)'],
    after: `
      const error = await rows("insert into seat values ('1A'), ('1A')").catch((error) => error)
      console.log(explain(error))
      console.log(explain(new Error('mine')))`,
    prints: ['rejected by seat_pkey', 'an error of the application'],
  },
  {
    page: 'production/metrics-and-traces',
    what: 'the server returns the metrics',
    block: 'metrics.contentType',
    replace: [
      ['createServer(async', 'const server = createServer(async'],
      ['listen(9464)', "listen(0, '127.0.0.1')"],
    ],
    after: 'console.log((await (await fetch(await urlOf(server))).text()).match(/^holdfast_store_up.*/m)[0])',
    prints: ['holdfast_store_up 1'],
  },
  {
    page: 'production/metrics-and-traces',
    what: 'pino gets the failure of a job',
    block: 'pino()',
    packages: ['pino'],
    replace: [['pino()', 'pino({ level: "warn" }, { write: (line) => console.log(JSON.parse(line).msg) })']],
    after: `
      const job = hf.job('mail', (_, { attempt }) => {
        if (attempt === 1) throw new Error('busy')
      })
      await hf.worker([job]).start()
      await job.run()`,
    prints: ['job failed; retrying'],
  },
  {
    page: 'production/metrics-and-traces',
    what: 'instrument creates the span of a job',
    block: 'instrument(api',
    packages: ['@opentelemetry/api', '@opentelemetry/sdk-trace'],
    before: `
      import { TracerProvider } from '@opentelemetry/sdk-trace'
      const names = []
      const spanProcessors = [{ onStart: (span) => names.push(span.name), onEnd() {} }]
      api.trace.setGlobalTracerProvider(new TracerProvider({ spanProcessors }))`,
    after: `
      const job = hf.job('mail', () => {})
      await hf.worker([job]).start()
      await job.run()
      console.log(names.find((name) => name.startsWith('job')))`,
    prints: ['job mail do'],
  },
  {
    page: 'production/studio',
    what: 'the mounted studio admits only an operator',
    block: "app.use('/ops/holdfast'",
    packages: ['express'],
    replace: [["['https://admin.example.com']", '[origin]']],
    before: `
      import express from 'express'
      globalThis.app = express()
      globalThis.operatorOf = async (request) => request.headers['x-operator']
      const origin = await urlOf(globalThis.app.listen(0, '127.0.0.1'))`,
    after: `
      for (const headers of [{ 'x-operator': 'ada' }, {}])
        console.log((await fetch(origin + '/ops/holdfast/', { headers })).ok)`,
    prints: ['true', 'false'],
  },
  {
    page: 'services/participants',
    what: 'the step charges once, and refunds',
    block: "express().post('/charge'",
    packages: ['express'],
    tables: [ACCOUNT],
    replace: [
      ["'postgres://app@localhost/payments'", 'process.env.DATABASE_URL'],
      ['express().post', 'const app = express().post'],
    ],
    after: `
      import { callStep } from 'holdfast/http'
      const url = (await urlOf(app.listen(0, '127.0.0.1'))) + '/charge'
      for (const phase of ['do', 'do', 'compensate']) {
        await callStep(url, { saga: 'o-1', step: 'charge', phase, epoch: 1n, input: { account: 'ada', amount: 30 } })
        console.log(await rows('select balance from account'))
      }`,
    prints: ['70', '70', '100'],
  },
  {
    page: 'services/participants',
    what: 'the saga calls both services',
    block: "s.http('notify'",
    replace: [
      ["'postgres://app@localhost/orders'", 'process.env.DATABASE_URL'],
      ["'http://payments/charge'", "origin + '/charge'"],
      ["'http://mail/notify'", "origin + '/notify'"],
    ],
    before: `
      import { createServer } from 'node:http'
      import { sagaStep, toNodeHandler } from 'holdfast/http'
      import { z } from 'zod'
      const step = toNodeHandler(sagaStep(observer, { schema: z.any(), do() {}, compensate() {} }))
      const server = createServer((request, response) => {
        console.log(request.url)
        step(request, response)
      })
      const origin = await urlOf(server.listen(0, '127.0.0.1'))`,
    after: `
      await hf.worker([checkout]).start()
      await checkout.run({ account: 'ada', amount: 30 })`,
    prints: ['/charge', '/notify'],
  },
  {
    page: 'services/two-phase',
    what: 'both branches commit',
    block: 'both.check()',
    tables: [ACCOUNT, 'create table orders (id text, total integer)'],
    replace: [
      ['process.env.ORDERS_URL', "'sqlite:orders.db'"],
      ['process.env.PAYMENTS_URL', 'process.env.DATABASE_URL'],
    ],
    before: `
      const log = connectAgain('sqlite:orders.db')
      await log.migrate()
      await log.transaction((tx) => tx.execute('create table orders (id text, total integer)'))`,
    after: `
      console.log(await rows('select balance from account'))
      console.log((await log.transaction((tx) => tx.query('select id from orders')))[0].id)`,
    prints: ['88', 'o-1'],
  },
  {
    page: 'services/brokers',
    what: 'an event travels through the queue of another database',
    block: 'databaseBroker(shared',
    after: `
      import { z } from 'zod'
      await hf.migrate()
      const orders = hf.topic('orders', { events: { placed: z.string() }, key: (id) => id })
      let handled
      await hf.worker([orders.consumer('billing', { placed: (_, id) => void (handled = id) })]).start()
      await orders.publish(hf, 'placed', 'o-1')
      console.log(await waitFor(() => handled))`,
    prints: ['o-1'],
  },
  {
    page: 'services/shared-brokers',
    what: "a topic reads another program's record from its own broker",
    block: "hf.topic('warehouse_scans'",
    packages: ['@platformatic/kafka'],
    replace: [
      ["kafkaBroker({ Connection, ...apis }, { bootstrapBrokers: ['kafka:9092'] })", 'broker'],
      ['console.log(scan.sku)', 'void (scanned = scan.sku)'],
    ],
    before: `
      import { memoryBroker } from 'holdfast/testing'
      const broker = memoryBroker()
      let scanned`,
    after: `
      const warehouse = holdfast('sqlite:warehouse.db', { broker: () => broker })
      await warehouse.migrate()
      const theirs = warehouse.topic('warehouse_scans', {
        events: { scanned: z.object({ sku: z.string() }) },
        key: (scan) => scan.sku,
        encode: ({ data }) => ({ value: JSON.stringify(data) }),
        decode: (record) => ({ type: 'scanned', data: record.json() }),
      })
      await theirs.publish(warehouse, 'scanned', { sku: 'tea' })
      await warehouse.worker([]).start()
      console.log(await waitFor(() => scanned))`,
    prints: ['tea'],
  },
  {
    page: 'services/shared-brokers',
    what: "the application's own client delivers a record twice, which takes effect once",
    block: 'directBroker({',
    after: `
      let message, deliver
      const producer = { send: async ({ messages }) => void (message = messages[0]) }
      await run(producer, { run: async ({ eachMessage }) => void (deliver = eachMessage) })
      const publisher = holdfast(process.env.DATABASE_URL, { broker: () => directBroker({ handle() {} }) })
      const topic = publisher.topic('orders', { events: { paid: z.object({ id: z.string() }) }, key: ({ id }) => id })
      await topic.publish(publisher, 'paid', { id: 'o-1' })
      await waitFor(() => message)
      for (const offset of ['0', '1']) await deliver({ partition: 0, message: { ...message, offset, timestamp: '1' } })`,
    prints: ['o-1'],
  },
  {
    page: 'testing/hunt-for-races',
    what: 'hunt.operation calls its function in a normal run',
    block: 'hunt.operation(',
    before: 'globalThis.settleInvoice = async (id) => console.log(id)',
    after: '',
    prints: ['42'],
  },
  {
    page: 'testing/first-race',
    what: 'the test finds the lost update',
    block: 'await assertSerializable(',
    tables: ['create table account (id text primary key, balance integer)'],
    replace: [
      ["import { it } from 'vitest'", 'let running\nconst it = (_, test) => (running = test())'],
      ['TEST_DATABASE_URL', 'DATABASE_URL'],
    ],
    before: `
      globalThis.withdraw = async (id, amount) => {
        const { rows: [{ balance }] } = await pool.query('select balance from account where id = $1', [id])
        if (balance < amount) throw new Error('not enough money')
        await pool.query('update account set balance = $1 where id = $2', [balance - amount, id])
      }`,
    after: 'await running.catch((error) => console.log(error.code))',
    prints: ['RACE_FOUND'],
  },
  {
    page: 'your-stack/nestjs',
    what: 'the factory gets the data source',
    block: 'useFactory: connect',
    packages: ['@nestjs/common', '@nestjs/core', 'typeorm'],
    after: `
      import { NestFactory } from '@nestjs/core'
      import { HOLDFAST } from 'holdfast/nestjs'
      const useValue = await new DataSource({ type: 'postgres', url: process.env.DATABASE_URL }).initialize()
      const database = { module: class {}, global: true, providers: [{ provide: DataSource, useValue }], exports: [DataSource] }
      const app = await NestFactory.createApplicationContext({ module: class {}, imports: [database, holdfastModule] }, { logger: false })
      console.log(await app.get(HOLDFAST).transaction((tx) => tx.query('select 1 as one')))`,
    prints: ['[ { one: 1 } ]'],
  },
  {
    page: 'essentials/transactions',
    what: 'a library without an adapter starts a job with SQL',
    block: 'holdfast.holdfast_start(',
    tables: ['create table users (email text)'],
    before: `
      import pg from 'pg'
      const client = await new pg.Pool({ connectionString: process.env.DATABASE_URL }).connect()
      const tag = (parts, ...values) => client.query(parts.reduce((text, part, n) => text + '$' + n + part), values)
      const sql = { begin: (work) => client.query('begin').then(() => work(tag)).then(() => client.query('commit')) }
      const email = 'ada@example.com'
      let mailed
      const sendMail = (to) => void (mailed = to)`,
    after: 'console.log(await waitFor(() => mailed))',
    prints: ['ada@example.com'],
  },
]
