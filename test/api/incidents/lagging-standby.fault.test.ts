/**
 * The database loses its latest commits while workers live on, and remember them. PostgreSQL fails over to a real
 * standby, and an SQLite file is restored.
 * @module-tag slow
 */
import { AsyncLocalStorage } from 'node:async_hooks'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import { holdfast, type OwnTransaction, silentLog, sql } from 'holdfast'
import { callStep, sagaStep, toNodeHandler } from 'holdfast/http'
import { createIdGenerator, feistel } from 'holdfast/id'
import { holdfast as onPool } from 'holdfast/pg'
import * as v from 'valibot'
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { InterruptingPool } from '#support/database/interrupting-pool'
import { LaggingCluster } from '#support/database/lagging-standby'
import { tempFolder } from '#support/files'
import { type GoBack, keepState } from '#support/go-back'
import { endLeases, LONG_TTL_MS } from '#support/leases'
import { type StoreKind, storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { setFailpointHook } from '../../../src/core/diagnostics/failpoint.ts'
import { gate } from '../../work/stores.ts'

let cluster: LaggingCluster
beforeAll(async () => {
  cluster = await LaggingCluster.start()
})
afterAll(() => cluster[Symbol.asyncDispose]())

const WORKER = { ttlMs: LONG_TTL_MS }

async function open(kind: StoreKind) {
  const folder = tempFolder()
  const url = kind === 'postgres' ? cluster.url : `sqlite:${folder.file('shop.db')}`
  if (kind === 'postgres')
    await cluster.query('drop schema if exists holdfast cascade; drop table if exists effect')
  const dropped = gate()
  const warn = (message: string) => void (message.includes('has dropped') && dropped.pass())
  const hf = holdfast(url, { log: { ...silentLog, warn } })
  onTestFinished(() => hf.close().finally(folder.remove))
  await hf.migrate()
  const query = (text: string) =>
    until(() => hf.transaction((tx) => tx.query(text) as Promise<Record<string, unknown>[]>))
  await query('create table effect (what text)')
  const table = (name: string) => `${kind === 'postgres' ? 'holdfast.' : ''}holdfast_${name}`
  let goBack: GoBack = () => cluster.failOver()
  return {
    hf,
    query,
    table,
    /** `failOver` loses everything that commits after this call. */
    async lag() {
      if (kind === 'sqlite') goBack = await keepState(url)
      else await cluster.attachStandby().then(() => cluster.lag())
    },
    failOver: () => goBack(),
    /** Resolves when a worker has dropped some work from its memory. */
    dropped: dropped.reached,
    /** Ends the delay of all work. */
    makeDue: () => query(`update ${table('work')} set due_at_ms = 0`),
    effects: async () => (await query('select what from effect order by what')).map(({ what }) => what),
    /** Resolves when a worker has passed every signal to its saga. */
    signalsRead: () =>
      until(
        async () =>
          (await query(`select 1 from ${table('work_signal')} where unread_in is not null`)).length === 0,
      ),
  }
}

const write = (what: string) => async (tx: OwnTransaction) => {
  await tx.execute(sql`insert into effect values (${what})`)
  return what
}

const pauses = new Map<string, ReturnType<typeof gate>>()
setFailpointHook((name) => {
  const pause = pauses.get(name)
  pauses.delete(name)
  return pause?.pass()
})

/** Makes the next arrival at this failpoint wait. */
function pauseAt(name: string) {
  const pause = gate()
  pauses.set(name, pause)
  onTestFinished(() => {
    pauses.delete(name)
    pause.open()
  })
  return pause
}

describe.for(storeKinds)('after %s has lost commits', (kind) => {
  describe('a job', () => {
    it.for(['keeps', 'loses'])(
      'runs again only if its transaction was lost, if the worker %s its lease',
      async (lease) => {
        const { hf, lag, failOver, effects } = await open(kind)
        const [lagging, mailing] = [gate(), gate()]
        const runs: string[] = []
        const bill = hf.job('bill', async (customer: string, job) => {
          runs.push(customer)
          if (customer === 'late') await lagging.pass()
          await job.transaction('invoice', write(customer))
          await mailing.pass()
        })
        await hf.worker([bill], WORKER).start()
        const jobs = [await bill.start(hf, 'early'), await bill.start(hf, 'late')]
        await Promise.all([lagging.reached, mailing.reached])
        await lag()
        lagging.open()
        await expect.poll(effects).toEqual(['early', 'late'])
        await failOver()
        if (lease === 'loses') await until(() => endLeases(hf).then(() => true))
        mailing.open()

        await Promise.all(jobs.map((job) => job.result()))
        expect(await effects()).toEqual(['early', 'late'])
        expect(runs.sort()).toEqual(['early', 'late', 'late'])
      },
    )

    it('runs again if it has only read the result of the lost transaction', async () => {
      const { hf, lag, failOver, effects } = await open(kind)
      const [lagging, mailing] = [gate(), gate()]
      const bill = hf.job(
        'bill',
        async (_: undefined, job) => {
          await lagging.pass()
          await job.transaction('invoice', write('invoice'))
          if (job.attempt === 1) throw new Error('the mail server is down')
          await mailing.pass()
        },
        { retry: { initialDelayMs: 1_500 } },
      )
      await hf.worker([bill], WORKER).start()
      const job = await bill.start(hf)
      await lagging.reached
      await lag()
      lagging.open()
      await mailing.reached
      await failOver()
      mailing.open()

      await job.result()
      expect(await effects()).toEqual(['invoice'])
    })

    it('is not cancelled by a cancellation that was lost', async () => {
      const { hf, lag, failOver } = await open(kind)
      const [working, cleaningUp] = [gate(), gate()]
      let runs = 0
      const report = hf.job('report', async (_: undefined, { signal }) => {
        if (++runs > 1) return 'done'
        void working.pass()
        await once(signal, 'abort')
        await cleaningUp.pass()
        throw signal.reason
      })
      await hf.worker([report], { ...WORKER, abandonTimeoutMs: LONG_TTL_MS }).start()
      const job = await report.start(hf)
      await working.reached
      await lag()
      await until(() => job.cancel())
      await cleaningUp.reached
      await failOver()
      cleaningUp.open()

      expect(await job.result()).toBe('done')
    })

    it.for(['keeps', 'loses'])(
      'with debounce does not use a lost input, if the worker %s its lease',
      async (lease) => {
        const { hf, lag, failOver, makeDue } = await open(kind)
        const indexing = gate()
        const index = hf.job('index', (text: string) => indexing.pass().then(() => text), {
          debounce: { periodMs: 3_600_000 },
        })
        await hf.worker([index], WORKER).start()
        const job = await index.start(hf, 'kept')
        await lag()
        await until(() => index.start(hf, 'lost'))
        await makeDue()
        await indexing.reached
        await failOver()
        if (lease === 'loses') await until(() => endLeases(hf).then(() => true))
        await makeDue()
        await expect.poll(() => job.state()).toBe('running') // the same worker has claimed it again, with the same epoch
        indexing.open()

        expect(await job.result()).toBe('kept')
      },
    )

    it('does not return its result to the caller of a lost start with the same id', async () => {
      const { hf, lag, failOver } = await open(kind)
      const quote = hf.job('quote', (customer: string) => `for ${customer}`)
      await lag()
      const lost = await quote.start(hf, 'Ada', { id: 'order-1' })
      await failOver()
      const next = await until(() => quote.start(hf, 'Bob', { id: 'order-1' }))
      await hf.worker([quote]).drain()

      expect(await next.result()).toBe('for Bob')
      await expect(lost.result()).rejects.toMatchObject({ code: 'WORK_NOT_FOUND' })
    })
  })

  // The worker keeps its lease, so its second claim has the same holder and the same epoch as the lost one.
  describe('work whose claim was lost, and which the same worker claims again,', () => {
    const LATER = { delayMs: 3_600_000 }

    it('rejects a transaction that a failed attempt of the lost claim has left behind', async () => {
      const { hf, lag, failOver, makeDue, effects, query, table } = await open(kind)
      const leftBehind = gate()
      let runs = 0
      let late: Promise<unknown> | undefined
      const bill = hf.job(
        'bill',
        async (_: undefined, job) => {
          runs += 1
          const invoice = await job.transaction('invoice', write(`invoice ${runs}`))
          const send = () => job.transaction('send', write(`sent ${invoice}`))
          if (runs === 3) return send()
          late ??= leftBehind.pass().then(send)
          throw new Error('the mail server is down')
        },
        { retry: { initialDelayMs: LATER.delayMs, maxDelayMs: LATER.delayMs } },
      )
      await hf.worker([bill], { ...WORKER, parkDelayMs: 1 }).start()
      const job = await bill.start(hf, undefined, LATER)
      async function failOnce() {
        await makeDue()
        await until(
          async () => (await query(`select 1 from ${table('work')} where parked_at_ms is not null`)).length,
        )
      }
      await lag()
      await failOnce()
      await failOver()
      await failOnce()
      leftBehind.open()
      await expect(late).rejects.toMatchObject({ code: 'STALE_EPOCH' })
      await query(`update ${table('work_call')} set due_at_ms = 0`)
      await makeDue()

      expect(await job.result()).toBe('sent invoice 2')
      expect(await effects()).toEqual(['invoice 2', 'sent invoice 2'])
    })

    it.for(['job', 'saga'] as const)(
      'rejects the delayed completion of a %s under the lost claim',
      async (type) => {
        const { hf, lag, failOver, makeDue, effects } = await open(kind)
        const [first, second] = [gate(), gate()]
        let invoices = 0
        const save = (tx: OwnTransaction) => write(`invoice ${++invoices}`)(tx)
        async function finish(saving: Promise<string>) {
          const invoice = await saving
          await (invoice === 'invoice 1' ? first : second).pass()
          return invoice
        }
        const bill =
          type === 'job'
            ? hf.job('bill', (_: undefined, job) => finish(job.transaction('invoice', save)))
            : hf.saga('bill', (s, _: undefined) => finish(s.transaction('invoice', save)))
        await hf.worker([bill], WORKER).start()
        const started = await bill.start(hf, undefined, LATER)
        await lag()
        await makeDue()
        await first.reached
        const completing = pauseAt('work.journal.before')
        first.open()
        await completing.reached
        await failOver()
        await makeDue()
        await second.reached
        const completed = pauseAt('work.journal.after')
        completed.open()
        completing.open()
        await completed.reached
        second.open()

        expect(await started.result()).toBe('invoice 2')
        // The first result came from the worker's memory. This one comes from the store.
        expect(await bill.get(started.id).result()).toBe('invoice 2')
        expect(await effects()).toEqual(['invoice 2'])
      },
    )

    it('sends the message of a compensation that it has prepared under the lost claim', async () => {
      const { hf, lag, failOver, makeDue, dropped, effects } = await open(kind)
      const stock = hf.topic('stock', {
        events: { reserve: v.string(), release: v.string() },
        key: (dish) => dish,
      })
      const warehouse = stock.consumer('warehouse', {
        reserve: (tx, dish) => write(`reserve ${dish}`)(tx),
        release: (tx, dish) => write(`release ${dish}`)(tx),
      })
      const checkout = hf.saga('checkout', async (s, dish: string) => {
        await s.message('reserve', stock, 'reserve', dish, { compensate: { type: 'release', data: dish } })
        throw new Error('the card was declined')
      })
      await hf.worker([checkout], WORKER).start()
      const order = await checkout.start(hf, 'soup', LATER)
      await lag()
      const prepared = pauseAt('work.step.after')
      await makeDue()
      await prepared.reached
      await failOver()
      prepared.open()
      await dropped
      await makeDue()

      await expect(order.result()).rejects.toThrow('the card was declined')
      await hf.worker([warehouse]).drain()
      expect(await effects()).toEqual(['release soup', 'reserve soup'])
    })

    it('goes on under the new claim, if it has used nothing that was lost', async () => {
      const { hf, lag, failOver, makeDue, effects } = await open(kind)
      const rendering = gate()
      let runs = 0
      const report = hf.job('report', async (_: undefined, job) => {
        runs += 1
        await rendering.pass()
        await job.transaction('save', write('report'))
      })
      await hf.worker([report], WORKER).start()
      const job = await report.start(hf, undefined, LATER)
      await lag()
      await makeDue()
      await rendering.reached
      await failOver()
      const claimed = pauseAt('work.claimed')
      claimed.open()
      await makeDue()
      await claimed.reached
      rendering.open()

      await job.result()
      expect([runs, await effects()]).toEqual([1, ['report']])
    })
  })

  describe('a saga', () => {
    it.for([undefined, 'payment-1'])('does not act on a lost signal with the id %s', async (id) => {
      const { hf, lag, failOver, effects, signalsRead } = await open(kind)
      const packing = gate()
      const checkout = hf.saga('checkout', async (s) => {
        await s.step('pack', packing.pass)
        await s.transaction('ship', write(`shipped for ${await s.receive('paid')}`))
      })
      await hf.worker([checkout], WORKER).start()
      const order = await checkout.start(hf)
      const pay = (payment: string) =>
        until(() =>
          hf.transaction(async (tx) => order.signal(tx, 'paid', await write(payment)(tx), id ? { id } : {})),
        )
      await packing.reached
      await lag()
      await pay('a card')
      await signalsRead()
      await failOver()
      await pay('cash')
      await signalsRead()
      packing.open()

      await order.result()
      expect(await effects()).toEqual(['cash', 'shipped for cash'])
    })

    it('repeats a plain step that has computed its result from a lost transaction', async () => {
      const { hf, lag, failOver, effects } = await open(kind)
      const [beginning, printing] = [gate(), gate()]
      let parcels = 0
      const checkout = hf.saga('checkout', async (s) => {
        await s.step('begin', beginning.pass)
        const parcel = await s.transaction('pack', (tx) => write(`parcel ${++parcels}`)(tx))
        const label = await s.step('print', () => printing.pass().then(() => `label of ${parcel}`))
        await s.transaction('ship', write(label))
      })
      await hf.worker([checkout], WORKER).start()
      const order = await checkout.start(hf)
      await beginning.reached
      await lag()
      beginning.open()
      await printing.reached
      await failOver()
      printing.open()

      await order.result()
      expect(await effects()).toEqual(['label of parcel 2', 'parcel 2'])
    })

    it('does not act on the lost result of its child', async () => {
      const { hf, lag, failOver, effects } = await open(kind)
      const packing = gate()
      let parcels = 0
      const pack = hf.saga('pack', async (s) => {
        await s.step('fetch', packing.pass)
        return s.transaction('pack', (tx) => write(`parcel ${++parcels}`)(tx))
      })
      const checkout = hf.saga('checkout', async (s) => {
        await s.transaction('ship', write(`shipped ${await s.child('pack', pack, undefined)}`))
      })
      await hf.worker([checkout, pack], { ...WORKER, parkDelayMs: LONG_TTL_MS }).start()
      const order = await checkout.start(hf)
      await packing.reached
      await lag()
      const received = pauseAt('work.events')
      packing.open()
      await received.reached
      await failOver()
      received.open()

      await order.result()
      expect(await effects()).toEqual(['parcel 2', 'shipped parcel 2'])
    })

    it('passes its pivot if the cancellation that has stopped it was lost', async () => {
      const { hf, lag, failOver } = await open(kind)
      const packing = gate()
      const checkout = hf.saga('checkout', async (s) => {
        await s.step('pack', packing.pass)
        return (await s.pivot('ship', () => 'shipped')).result
      })
      await hf.worker([checkout], WORKER).start()
      const order = await checkout.start(hf)
      await packing.reached
      await lag()
      // The worker learns of the cancellation only because the store rejects the pivot.
      const polled = pauseAt('work.events')
      await until(() => order.cancel())
      await polled.reached
      const rejected = pauseAt('work.journal.after')
      packing.open()
      await rejected.reached
      await failOver()
      rejected.open()
      await sleep(1_000)
      polled.open()

      expect(await order.result()).toBe('shipped')
    })

    it.for(['running', 'completed'])(
      'compensates a %s child although its request was lost',
      async (child) => {
        const { hf, lag, failOver, effects, query, table } = await open(kind)
        const undoing = gate()
        const pack = hf.saga('pack', async (s) => {
          await s.transaction('pack', write('pack'), { compensate: write('unpack') })
          await s.step('tell', () => {}, { compensate: undoing.pass })
          if (child === 'running') await s.receive('collected')
        })
        const checkout = hf.saga('checkout', async (s) => {
          await s.transaction('charge', write('charge'), { compensate: write('refund') })
          await s.child('pack', pack, undefined)
          await s.receive('collected')
        })
        // The parent is parked only after the failover.
        await hf.worker([checkout, pack], { ...WORKER, parkDelayMs: 4_000 }).start()
        const order = await checkout.start(hf)
        await until(
          async () => (await query(`select 1 from ${table('work_call')} where kind = 'receive'`)).length,
        )
        const decided = pauseAt('work.turn')
        await hf.transaction((tx) => order.cancel(tx))
        await expect.poll(() => order.state()).toBe('compensating')
        await lag()
        decided.open()
        await undoing.reached
        await failOver()
        undoing.open()

        await expect(order.result()).rejects.toMatchObject({ code: 'WORK_CANCELLED' })
        expect(await effects()).toEqual(['charge', 'pack', 'refund', 'unpack'])
      },
    )

    it('compensates a child whose failure it has read, if that failure was lost', async () => {
      const { hf, lag, failOver } = await open(kind)
      const fetching = gate()
      let runs = 0
      const pack = hf.saga('pack', async (s) => {
        await s.step('fetch', fetching.pass)
        await s.step('check', () => (++runs === 1 ? Promise.reject(new Error('empty')) : undefined), {
          retry: { maxAttempts: 1 },
        })
        await s.receive('collected')
      })
      const checkout = hf.saga('checkout', (s) => s.child('pack', pack, undefined))
      await hf.worker([checkout, pack], WORKER).start()
      const order = await checkout.start(hf)
      const child = pack.get(`${order.id}/pack`)
      await fetching.reached
      const decided = pauseAt('work.turn')
      await order.cancel()
      await expect.poll(() => order.state()).toBe('compensating')
      await lag()
      const polled = pauseAt('work.events') // the parent reads its child's state before it gets the signal
      fetching.open()
      await polled.reached
      const recording = pauseAt('work.journal.before')
      decided.open()
      await recording.reached
      await failOver()
      recording.open()
      await sleep(1_000)
      polled.open()

      await expect(order.result()).rejects.toMatchObject({ code: 'WORK_CANCELLED' })
      expect(await child.state()).toBe('cancelled')
    })

    it('keeps its keys if its start was lost, but not its request', async () => {
      const { hf, lag, failOver, query, table } = await open(kind)
      const keys: string[] = []
      const pay = hf.saga('pay', (s) => s.step('charge', ({ idempotencyKey }) => keys.push(idempotencyKey)))
      await query(
        `insert into ${table('work_request')} (request_id, name, id) values ('a1b2', 'pay', 'order-1')`,
      )
      await lag()
      await hf.worker([pay]).drain()
      await failOver()
      await until(() => hf.worker([pay]).drain())

      expect(keys).toEqual([keys[0], keys[0]])
    })
  })
})

describe('on PostgreSQL', () => {
  it.for([
    ['a restart', 1],
    ['a failover that loses only the last', 2],
  ] as const)(
    'checks the 1,000 transactions of a job with a few statements, after %s',
    async ([, expectedRuns]) => {
      const { lag, failOver, effects } = await open('postgres')
      await using counting = new InterruptingPool(cluster.url)
      const hf = onPool(counting.pool, { log: silentLog })
      await using _closing = { [Symbol.asyncDispose]: () => hf.close() }
      const [beforeLast, mailing] = [gate(), gate()]
      let runs = 0
      const copy = hf.job('copy', async (_: undefined, job) => {
        runs += 1
        for (let row = 1; row <= 1_000; row++) {
          if (row === 1_000) await beforeLast.pass()
          await job.transaction(`row ${row}`, (tx) =>
            tx.query('insert into effect values ($1)', [row]).then(() => {}),
          )
        }
        await mailing.pass()
      })
      await hf.worker([copy], WORKER).start()
      const job = await copy.start(hf)
      await beforeLast.reached
      await lag()
      beforeLast.open()
      await mailing.reached
      await (expectedRuns === 1 ? cluster.restart() : failOver())
      await until(() => endLeases(hf).then(() => true))
      const before = counting.roundTrips
      mailing.open()

      await job.result()
      expect(await effects()).toHaveLength(1_000)
      expect(runs).toBe(expectedRuns)
      if (runs === 1) expect(counting.roundTrips - before).toBeLessThan(500)
    },
  )

  it('does not let a failed attempt repeat the transaction that the next attempt has lost', async () => {
    const { lag, failOver, effects } = await open('postgres')
    await using database = new InterruptingPool(cluster.url)
    const [connecting, saving, sending] = [gate(), gate(), gate()]
    // The failed attempt waits for its connection during the whole failover, as it can behind a pooler.
    const isLeftBehind = new AsyncLocalStorage<true>()
    const connect = database.pool.connect.bind(database.pool)
    Reflect.set(database.pool, 'connect', (...given: []) =>
      isLeftBehind.getStore() ? connecting.pass().then(() => connect()) : connect(...given),
    )
    const hf = onPool(database.pool, { log: silentLog })
    await using _closing = { [Symbol.asyncDispose]: () => hf.close() }
    let runs = 0
    let late: Promise<unknown> | undefined
    const bill = hf.job('bill', async (_: undefined, job) => {
      const run = ++runs
      const save = (name: string, what: string) =>
        job.transaction(name, (tx) => tx.query('insert into effect values ($1)', [what]).then(() => what))
      if (run === 1) {
        late = saving.reached.then(() => isLeftBehind.run(true, () => save('invoice', 'invoice 1')))
        throw new Error('the mail server is down')
      }
      await saving.pass()
      const invoice = await save('invoice', `invoice ${run}`)
      await sending.pass()
      await save('send', `sent ${invoice}`)
    })
    await hf.worker([bill], WORKER).start()
    const job = await bill.start(hf)
    await connecting.reached
    await lag()
    saving.open()
    await sending.reached
    await failOver()
    connecting.open()
    await late?.catch(() => {})
    sending.open()

    await job.result()
    expect(await effects()).toEqual(['invoice 3', 'sent invoice 3'])
  })

  it.for(['the step', 'the step and its record', 'the compensation', 'a step that callStep has sent'])(
    'calls a participant in the same database again, if a failover has lost %s',
    async (lost) => {
      const { hf, lag, failOver, effects } = await open('postgres')
      const [beginning, handling, responding] = [gate(), gate(), gate()]
      const participant = sagaStep(hf, { do: write('hold'), compensate: write('release') })
      const server = createServer(
        toNodeHandler(async (request) => {
          const isLost =
            (request.headers.get('holdfast-phase') === 'compensate') === (lost === 'the compensation')
          if (!isLost) return participant(request)
          await handling.pass()
          return participant(request).finally(responding.pass)
        }),
      )
      await once(server.listen(0, '127.0.0.1'), 'listening')
      onTestFinished(() => server.close().closeAllConnections())
      const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
      const checkout = hf.saga('checkout', async (s) => {
        await s.step('begin', beginning.pass)
        if (lost === 'a step that callStep has sent')
          await s.step('hold', async ({ caller: saga, step, epoch }) => {
            await callStep(url, { saga, step, epoch, phase: 'do', input: null })
          })
        else await s.http('hold', { url, input: null, compensate: true })
        if (lost === 'the compensation') throw new Error('out of stock')
      })
      await hf.worker([checkout], WORKER).start()
      const order = await checkout.start(hf)
      await beginning.reached
      if (lost === 'the step and its record') await lag()
      beginning.open()
      await handling.reached
      if (lost !== 'the step and its record') await lag()
      handling.open()
      await responding.reached
      await failOver()
      responding.open()

      await expect.poll(() => order.state()).toBe(lost === 'the compensation' ? 'failed' : 'completed')
      expect(await effects()).toEqual(lost === 'the compensation' ? ['hold', 'release'] : ['hold'])
    },
  )

  it('does not repeat a plain step after a restart', async () => {
    const { hf } = await open('postgres')
    const mailing = gate()
    let mails = 0
    const welcome = hf.saga('welcome', (s) => s.step('mail', () => mailing.pass().then(() => ++mails)))
    await hf.worker([welcome], WORKER).start()
    const started = await welcome.start(hf)
    await mailing.reached
    await cluster.restart()
    mailing.open()

    expect(await started.result()).toBe(1)
  })

  it('issues no id twice, even if a failover loses the reservation that followed the previous one', async () => {
    const { hf, lag, failOver } = await open('postgres')
    const createGenerator = () => createIdGenerator(hf, { permutation: feistel({ key: 7n }) })
    await createGenerator().next()
    const running = []
    for (let failovers = 0; failovers < 3; failovers++) {
      await lag()
      const generator = createGenerator()
      await until(() => generator.next())
      running.push(generator)
      await failOver()
    }

    const issued = []
    for (const generator of [...running, createGenerator()])
      for (let count = 0; count < 100; count++) issued.push(await until(() => generator.next()))
    expect(new Set(issued).size).toBe(400)
  })
})
