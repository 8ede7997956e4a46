/**
 * Correct programs that resemble faulty ones. Each rule by which the engine rejects, delays or repeats work has at
 * least two, from error paths, shared helpers and slow services. If you add such a rule, add its programs first. See
 * docs/design/jobs.md and sagas.md. The programs of the guards run with every library, in test/integrations/libraries/guards.
 */
import { once } from 'node:events'
import { defineSagaReplies, type JobContext, type OwnTransaction, type SagaContext } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { advance } from 'holdfast/testing'
import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { inThisRun, storeKinds } from '#support/stores'
import { freshShop, record } from '../messages/shop.ts'
import { ADA, HOUR, refuse, retry, unreliableShop } from './shop.ts'

type Shop = Awaited<ReturnType<typeof freshShop>>

const nothing = (): void => {}

/** The services and shared helpers of the programs. `outside` has the effects that no transaction can roll back. */
function openWorld(shop: Shop) {
  const { hf, orders } = shop
  const outside: string[] = []
  const effect = (what: string) => void outside.push(what)
  const failed = new Set<string>()
  const mail = hf.job('mail', (text: string) => effect(`mail ${text}`))
  const double = hf.job('double', (n: number) => 2 * n)
  const label = hf.saga('label', async (s) => {
    await s.step('print', () => effect('label'), { compensate: () => effect('undo label') })
    await s.receive('collected')
  })
  const audits = orders.consumer('audit', { placed: (_tx, { id }) => effect(`audit ${id}`) })
  return {
    ...shop,
    outside,
    effect,
    mail,
    double,
    label,
    others: [mail, double, label, audits],
    /** A service that responds with 503 to its first request. */
    flaky(what: string): void {
      const isFirst = !failed.has(what)
      failed.add(what)
      if (isFirst) throw new Error('503')
      effect(what)
    },
    /** A step whose service is down until the step's retry, three to six hours later. */
    slow: (s: SagaContext, name: string) =>
      s.step(name, ({ attempt }) => (attempt === 1 ? Promise.reject(new Error('503')) : effect(name)), {
        retry: retry(2, 6 * HOUR),
        compensate: () => effect(`undo ${name}`),
      }),
    /** A helper that is shared with request handlers, and therefore uses `hf` instead of a `tx`. */
    audit: (id: string) => orders.publish(hf, 'placed', { id, n: 1 }, { id }),
    job: (work: (context: JobContext) => unknown, options = {}) =>
      hf.job('program', (_: unknown, context) => work(context), { retry: retry(5), ...options }),
    saga: (code: (s: SagaContext) => Promise<unknown>, options = {}) => hf.saga('program', code, options),
  }
}

type World = ReturnType<typeof openWorld>

interface Program {
  define(world: World): ReturnType<World['job']> | ReturnType<World['saga']>
  /** Default: completed. */
  readonly state?: 'failed' | 'cancelled'
  /** The expected external effects (sorted), followed by the expected rows of the table `effect` (sorted). */
  readonly effects: readonly string[]
  readonly input?: unknown
  /** Runs after the first drain. Then up to seven hours pass. */
  meanwhile?(world: World, id: string): Promise<unknown>
}

const signal =
  (name: string, ...payloads: string[]) =>
  async (world: World, id: string) => {
    for (const payload of payloads)
      await world
        .saga(async () => {})
        .get(id)
        .signal(name, payload)
  }
const cancel = (world: World, id: string) =>
  world
    .saga(async () => {})
    .get(id)
    .cancel()

const RULES: Record<string, Record<string, Program>> = {
  'a saga becomes stuck if it returns while a call is unfinished': {
    'times out a card payment with s.race, and sends an invoice instead': {
      effects: ['invoice', 'undo charge'],
      define: ({ saga, slow, effect }) =>
        saga(async (s) => {
          await s.race('pay', { card: (b) => slow(b, 'charge'), patience: (b) => b.sleep('wait', 60_000) })
          await s.step('invoice', () => effect('invoice'))
        }),
    },
    'catches the failure of s.all, and returns "no trip"': {
      effects: ['undo hotel'],
      define: ({ saga, slow }) =>
        saga((s) =>
          s
            .all('book', {
              hotel: (b) => slow(b, 'hotel'),
              flight: (b) => b.sleep('search', 60_000).then(() => b.step('flight', () => refuse())),
            })
            .catch(() => 'no trip'),
        ),
    },
    'waits for all calls with allSettled': {
      effects: ['hotel'],
      define: ({ saga, slow }) =>
        saga((s) => Promise.allSettled([slow(s, 'hotel'), s.step('flight', () => refuse())]).then(nothing)),
    },
    'asks two providers with s.race': {
      effects: ['second', 'undo first'],
      define: ({ saga, slow, effect }) =>
        saga((s) =>
          s.race('sms', {
            first: (b) => slow(b, 'first'),
            second: (b) => b.sleep('grace', 60_000).then(() => b.step('second', () => effect('second'))),
          }),
        ),
    },
    'times out a child saga with s.race': {
      effects: ['label', 'undo label'],
      define: ({ saga, label }) =>
        saga((s) =>
          s.race('ship', {
            label: (b) => b.child('label', label, undefined),
            late: (b) => b.sleep('day', HOUR),
          }),
        ),
    },
    'times out the wait for a reply with s.race': {
      effects: ['audit asked'],
      define({ hf, saga, orders }) {
        const reply = { on: defineSagaReplies(hf, 'replies') }
        const ask = (b: SagaContext) => b.message('ask', orders, 'placed', { id: 'asked', n: 1 }, { reply })
        return saga((s) => s.race('answer', { ask, late: (b) => b.sleep('day', HOUR) }))
      },
    },
    'times out an optional step with s.race, and completes before totalTimeoutMs would undo its shipment': {
      effects: ['ship', 'undo survey'],
      define: ({ saga, slow, effect }) =>
        saga(
          async (s) => {
            await s.step('ship', () => effect('ship'), { compensate: () => effect('recall') })
            await s.race('optional', {
              survey: (b) => slow(b, 'survey'),
              soon: (b) => b.sleep('wait', 60_000),
            })
          },
          { totalTimeoutMs: 2 * HOUR },
        ),
    },
    'warns after a timer, and then awaits the slow step': {
      effects: ['charge', 'warning'],
      define: ({ saga, slow, effect }) =>
        saga(async (s) => {
          const charge = slow(s, 'charge')
          await Promise.race([charge, s.sleep('patience', 60_000)])
          await s.step('warn', () => effect('warning'))
          await charge
        }),
    },
    'returns while only the losing sleep of a Promise.race is unfinished': {
      effects: ['charge'],
      define: ({ saga, effect }) =>
        saga((s) => Promise.race([s.step('charge', () => effect('charge')), s.sleep('patience', 48 * HOUR)])),
    },
    'returns while a compensation runs in the background': {
      effects: ['refund'],
      define: ({ saga, flaky }) =>
        saga((s) =>
          s
            .step('charge', () => refuse(), { compensate: () => flaky('refund'), compensateLater: true })
            .catch(nothing),
        ),
    },
    'throws out of Promise.all': {
      state: 'failed',
      effects: ['undo hotel'],
      define: ({ saga, slow }) =>
        saga((s) => Promise.all([slow(s, 'hotel'), s.sleep('search', 60_000).then(() => refuse())])),
    },
  },

  'a start or an event without tx needs an id in an attempt': {
    'starts an alert job in its catch block': {
      effects: ['mail 503', 'sync'],
      define: ({ hf, job, flaky, mail }) =>
        job(async () => {
          try {
            flaky('sync')
          } catch (error) {
            await hf.transaction((tx) => mail.start(tx, '503'))
            throw error
          }
        }),
    },
    'calls a shared helper that publishes': {
      effects: ['audit synced', 'sync'],
      define: ({ job, flaky, audit }) =>
        job(async () => {
          flaky('sync')
          await audit('synced')
        }),
    },
    'starts the next job in its last line': {
      effects: ['mail next'],
      define: ({ hf, job, mail }) => job(async () => void (await mail.start(hf, 'next', { id: 'next' }))),
    },
    'awaits a pure computation in each attempt': {
      effects: ['42'],
      define: ({ job, double, flaky }) =>
        job(async () => flaky(String(await double.run(21, { id: 'double' })))),
    },
    'writes progress rows in each attempt': {
      effects: ['sync', 'attempt 1', 'attempt 2'],
      define: ({ hf, job, flaky }) =>
        job(async ({ attempt }) => {
          await hf.transaction((tx) => record(tx, `attempt ${attempt}`))
          flaky('sync')
        }),
    },
    'has a handler that starts the same job twice': {
      effects: ['mail twice', 'mail twice'],
      define({ job, orders, others, mail }) {
        const twice = async (tx: OwnTransaction) => {
          for (const _ of [1, 2]) await mail.start(tx, 'twice')
        }
        others.push(orders.consumer('twice', { cancelled: twice }))
        return job(({ transaction }) =>
          transaction('tell', async (tx) => void (await orders.publish(tx, 'cancelled', { id: 'a', n: 1 }))),
        )
      },
    },
    'calls startMany': {
      effects: ['mail a', 'mail b'],
      define: ({ hf, job, mail }) =>
        job(
          async () =>
            void (await mail.startMany(hf, [
              { input: 'a', id: 'a' },
              { input: 'b', id: 'b' },
            ])),
        ),
    },
    'charges in a step whose helper starts a job': {
      effects: ['charge', 'mail receipt'],
      define: ({ hf, saga, effect, mail }) =>
        saga((s) =>
          s.step(
            'charge',
            async () => {
              effect('charge')
              await mail.start(hf, 'receipt', { id: 'receipt' })
            },
            { compensate: () => effect('refund') },
          ),
        ),
    },
    'starts an alert in onFailure': {
      state: 'failed',
      effects: ['mail failed'],
      define: ({ hf, job, mail }) =>
        job(() => refuse(), { onFailure: () => mail.start(hf, 'failed', { id: 'alert' }) }),
    },
    'publishes in a compensation': {
      state: 'failed',
      effects: ['audit undone'],
      define: ({ saga, audit }) =>
        saga((s) => s.step('charge', () => refuse(), { compensate: () => audit('undone') })),
    },
  },

  'an attempt cannot use a transaction name or an hf.once key twice': {
    'reuses the name of a transaction that has rolled back': {
      effects: ['saved'],
      define: ({ job }) =>
        job(({ transaction }) =>
          transaction('save', () => refuse()).catch(() => transaction('save', (tx) => record(tx, 'saved'))),
        ),
    },
    'shares a helper between its function and onFailure': {
      state: 'failed',
      effects: ['begun', 'failed'],
      define({ job }) {
        const setStatus = ({ transaction }: JobContext, status: string) =>
          transaction('status', (tx) => record(tx, status))
        return job((context) => setStatus(context, 'begun').then(() => refuse()), {
          onFailure: (_: unknown, context: JobContext) => setStatus(context, 'failed'),
        })
      },
    },
    'skips the duplicates in a list with hf.once': {
      effects: ['a', 'b'],
      define: ({ hf, job }) =>
        job(async () => {
          for (const id of ['a', 'b', 'a'])
            await hf.once({ idempotencyKey: id, input: id }, (tx) => record(tx, id))
        }),
    },
    'reuses an hf.once key after the first callback has thrown': {
      effects: ['saved'],
      define: ({ hf, job }) =>
        job(({ idempotencyKey }) =>
          hf
            .once({ idempotencyKey }, () => refuse())
            .catch(() => hf.once({ idempotencyKey }, (tx) => record(tx, 'saved'))),
        ),
    },
  },

  'a job cannot start another job with its own unique key': {
    'starts its successor with the key of the next page': {
      input: 1,
      effects: ['page 1', 'page 2'],
      define({ hf, effect }) {
        const page = hf.job(
          'program',
          async (n: unknown): Promise<void> => {
            effect(`page ${n}`)
            if (n === 1) await page.start(hf, 2, { id: 'page 2' })
          },
          { uniqueKey: String },
        )
        return page
      },
    },
    'starts another kind with the same key': {
      effects: ['index'],
      define({ hf, job, others, effect }) {
        const index = hf.job('index', (_: string) => effect('index'), { uniqueKey: () => 'a' })
        others.push(index)
        return job(async () => void (await index.start(hf, 'a', { id: 'index' })), { uniqueKey: () => 'a' })
      },
    },
  },

  'an aborted attempt is retried if it may have returned early because of the abort': {
    'finishes after its timeout without ever reading its abort signal': {
      effects: ['upload'],
      define: ({ job, effect }) =>
        job(() => new Promise((resolve) => setTimeout(resolve, 50)).then(() => effect('upload')), {
          timeoutMs: 5,
        }),
    },
    'reads its abort signal, and finishes in time': {
      effects: ['upload'],
      define: ({ job, effect }) => job(({ signal }) => signal.aborted || effect('upload')),
    },
  },

  'an attempt is retried if it catches the error from a database outage': {
    'catches the error from an invalid statement, and continues': {
      effects: ['import', 'good'],
      define: ({ hf, job, effect }) =>
        job(async () => {
          effect('import')
          await hf.transaction((tx) => tx.query('select * from missing')).catch(nothing)
          await hf.transaction((tx) => record(tx, 'good'))
        }),
    },
    'catches the error from a start whose id is already in use': {
      effects: ['import', 'mail first'],
      define: ({ hf, job, effect, mail }) =>
        job(async () => {
          effect('import')
          for (const text of ['first', 'second']) await mail.start(hf, text, { id: 'welcome' }).catch(nothing)
        }),
    },
  },

  'an attempt waits for its open transactions': {
    'returns without awaiting its last transaction': {
      effects: ['saved'],
      define: ({ job }) => job(({ transaction }) => void transaction('save', (tx) => record(tx, 'saved'))),
    },
    'fails in one branch while another records its mail': {
      effects: ['sms', 'mailed'],
      define: ({ job, flaky }) =>
        job(({ transaction }) =>
          Promise.all([transaction('mail', (tx) => record(tx, 'mailed')), (async () => flaky('sms'))()]),
        ),
    },
  },

  'a saga cannot make calls after it was aborted': {
    'cleans up in finally after an ordinary failure': {
      state: 'failed',
      effects: ['revoke'],
      define: ({ saga, effect }) =>
        saga((s) => s.step('export', () => refuse()).finally(() => s.step('revoke', () => effect('revoke')))),
    },
    'catches the timeout of a receive, and runs a fallback step': {
      effects: ['escalate'],
      define: ({ saga, effect }) =>
        saga((s) =>
          s
            .receive('approved', { timeoutMs: HOUR })
            .catch(() => s.step('escalate', () => effect('escalate'))),
        ),
    },
    'cleans up in a compensation after a cancellation': {
      state: 'cancelled',
      effects: ['revoke'],
      meanwhile: cancel,
      define: ({ saga, effect }) =>
        saga((s) =>
          s.step('grant', nothing, { compensate: () => effect('revoke') }).then(() => s.receive('closed')),
        ),
    },
  },

  'a saga becomes stuck if it waits for a signal again after its first receive lost a Promise.race': {
    'receives again after s.race has aborted the first receive': {
      effects: ['ada'],
      meanwhile: signal('approved', 'ada'),
      define: ({ saga, effect }) =>
        saga(async (s) => {
          await s.race('soon', { approved: (b) => b.receive('approved'), late: (b) => b.sleep('moment', 1) })
          const by = await s.receive('approved')
          await s.step('pay', () => effect(String(by)))
        }),
    },
    'reuses the promise of one receive in several races': {
      effects: ['yes and no'],
      meanwhile: signal('vote', 'yes', 'no'),
      define: ({ saga, effect }) =>
        saga(async (s) => {
          const first = s.receive('vote')
          while (!(await Promise.race([first, s.sleep('moment', 1)]))) await s.sleep('remind', HOUR)
          const votes = [await first, await s.receive('vote')]
          await s.step('count', () => effect(votes.join(' and ')))
        }),
    },
  },

  'a saga is stopped after an unhandled failure or many invalid calls in a row': {
    'catches an invalid call for each item, between valid ones': {
      effects: ['ok'],
      define: ({ saga, effect }) =>
        saga(async (s) => {
          for (const name of ['a/b', 'ok', 'c/d']) await s.step(name, () => effect(name)).catch(nothing)
        }),
    },
    'handles a failure only after a later call': {
      effects: ['fallback'],
      define: ({ saga, effect }) =>
        saga(async (s) => {
          const sms = s.step('sms', () => refuse())
          await s.sleep('pause', HOUR)
          await sms.catch(() => s.step('mail', () => effect('fallback')))
        }),
    },
  },

  'work waits for a deploy if the schema rejects its input': {
    'has a schema that turns text into a date': {
      input: '2030-01-01',
      effects: ['2030'],
      define: ({ hf, effect }) =>
        hf.job('program', (at) => effect(String(at.getUTCFullYear())), {
          schema: z.iso.date().transform((text) => new Date(text)),
        }) as never,
    },
    'has a schema that masks a card number, and would reject the masked value': {
      input: { card: '4242424242424242' },
      effects: ['*4242'],
      define: ({ hf, effect }) =>
        hf.job('program', ({ card }) => effect(card), {
          schema: z.object({
            card: z
              .string()
              .length(16)
              .transform((card) => `*${card.slice(-4)}`),
          }),
        }) as never,
    },
    'has a schema that requires a class instance': {
      input: new (class Money {
        cents = 5
      })(),
      effects: ['5'],
      define: ({ hf, effect }) =>
        hf.job('program', ({ cents }) => effect(String(cents)), {
          schema: z.custom<{ cents: number }>((value) => value?.constructor.name === 'Money'),
        }) as never,
    },
  },

  'an operator must confirm the retry of a job whose onFailure has committed': {
    'has an onFailure that only sends a mail': {
      effects: ['mail failed', 'sync'],
      meanwhile: ({ hf }, id) => createAdmin(hf).run({ action: 'work.retry', filter: { ids: [id] } }, ADA),
      define: ({ hf, job, flaky, mail }) =>
        job(() => flaky('sync'), {
          retry: retry(1),
          onFailure: () => mail.start(hf, 'failed', { id: 'alert' }),
        }),
    },
    'has an onFailure whose transaction has rolled back': {
      effects: ['sync'],
      meanwhile: ({ hf }, id) => createAdmin(hf).run({ action: 'work.retry', filter: { ids: [id] } }, ADA),
      define: ({ job, flaky }) =>
        job(() => flaky('sync'), {
          retry: retry(1),
          onFailure: (_: unknown, { transaction }: JobContext) =>
            transaction('refund', () => refuse()).catch(nothing),
        }),
    },
  },
}

describe.each(inThisRun(storeKinds))('correctly written programs on %s', (kind) => {
  describe.each(Object.entries(RULES))('the rule that %s', (_, programs) => {
    it.for(Object.entries(programs))('does not break a program that %s', async ([, program]) => {
      const world = openWorld(await freshShop(kind))
      const definition = program.define(world)
      const worker = world.hf.worker([definition, ...world.others])
      const handle = await definition.start(world.hf, program.input as never)
      await worker.drain()
      if (program.meanwhile) await program.meanwhile(world, handle.id).then(() => worker.drain())
      for (const ms of [HOUR, 6 * HOUR])
        if (['waiting', 'retrying'].includes(await handle.state())) await advance(worker, ms)
      expect({
        state: await handle.state(),
        effects: [...world.outside.sort(), ...(await world.effects()).sort()],
      }).toEqual({ state: program.state ?? 'completed', effects: program.effects })
    })
  })
})

/** Holdfast cannot tell these programs from ones that have skipped work. guarantees.md lists them. */
describe('known limitation: a correct job runs twice', () => {
  it.for(['repeats an hf.transaction after an outage', 'drops an optional write in an outage'])(
    'if it %s',
    async (what) => {
      const { hf, failInOutage } = await unreliableShop()
      let mails = 0
      const write = () => hf.transaction((tx) => record(tx, 'progress'))
      const job = hf.job('mail', async () => {
        mails += 1
        if (mails === 1) await failInOutage(write)
        if (what.startsWith('repeats')) await write()
      })
      await hf.worker([job]).start()
      await job.run(undefined)
      expect(mails).toBe(2)
    },
  )

  it('if it has used its abort signal, and finishes just after its timeout', async () => {
    const { hf } = await freshShop('postgres')
    let mails = 0
    async function work(_: unknown, { signal }: JobContext) {
      mails += 1
      if (mails === 1) await once(signal, 'abort')
    }
    const job = hf.job('mail', work, { timeoutMs: 200 })
    await hf.worker([job]).start()
    await job.run(undefined)
    expect(mails).toBe(2)
  })
})
