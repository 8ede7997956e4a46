/**
 * Commands that are declined, or that have several consumers. The contract of a saga's step has the usual cases.
 * @module-tag slow
 */
import { readFileSync } from 'node:fs'
import {
  defineSagaReplies,
  HoldfastError,
  type OwnTransaction,
  replyToSaga,
  sagaHandler,
  silentLog,
  sql,
  type WorkDefinition,
} from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { callStep } from 'holdfast/http'
import { advance } from 'holdfast/testing'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { z } from 'zod'
import { freshHoldfast } from '#support/fresh-holdfast'
import { type StoreKind, storeKinds } from '#support/stores'
import { failpoints } from '../../src/api/testing/index.ts'
import { holdfast as cli } from '../cli/run.ts'

const ONCE = { retry: { maxAttempts: 1 } }
const ANN = { actor: 'ann' }
const DAY_MS = 86_400_000

function refuse(): never {
  throw new HoldfastError('STEP_REFUSED', { reason: 'no_money' })
}

/** Returns a function that refuses only its first call. */
function refusingOnce() {
  let calls = 0
  return () => ++calls === 1 && refuse()
}

interface ConsumerSetup {
  readonly participant?: string
  readonly retentionMs?: number
  /** Runs after the charge has been written. Its result is the reply. */
  readonly onCharge?: () => unknown
  readonly onRefund?: () => unknown
}

/** Each order charges by command, and then stays open until the test cancels it. */
async function openShop(kind: StoreKind, { hasReply = true, refundsOn = 'payments' } = {}) {
  const warn = vi.fn()
  const db = await freshHoldfast(kind, { log: { ...silentLog, warn } })
  onTestFinished(async () => db[Symbol.asyncDispose]())
  await db.query('create table effect (what text)')
  const { hf } = db
  const admin = createAdmin(hf)
  const definition = { events: { charge: z.string(), refund: z.string() }, key: String }
  const payments = hf.topic('payments', definition)
  const refunds = hf.topic(refundsOn, definition)
  const replies = defineSagaReplies(hf, 'replies')
  const checkout = hf.saga('checkout', async (s) => {
    await s.message('charge', payments, 'charge', s.sagaId, {
      ...((hasReply && { reply: { on: replies } }) as object),
      compensate: { topic: refunds, type: 'refund', data: s.sagaId },
    })
    await s.receive('shipped')
  })
  const note = (tx: OwnTransaction, what: string) => tx.execute(sql`insert into effect values (${what})`)

  function handlersOf(name: string, { onCharge, onRefund, ...options }: ConsumerSetup = {}) {
    const charge = sagaHandler(
      hf,
      async (tx, id: string, { replyTo }) => {
        await note(tx, `${name} charges ${id}`)
        await replyToSaga(hf, tx, replyTo, await onCharge?.())
      },
      options,
    )
    const refund = sagaHandler(
      hf,
      (tx, id: string) => note(tx, `${name} refunds ${id}`).then(onRefund),
      options,
    )
    return { charge, refund }
  }

  function consumer(name: string, setup?: ConsumerSetup): WorkDefinition[] {
    const { charge, refund } = handlersOf(name, setup)
    return refundsOn === 'payments'
      ? [payments.consumer(name, { charge, refund }, ONCE)]
      : [payments.consumer(name, { charge }, ONCE), refunds.consumer(`${name}-refunds`, { refund }, ONCE)]
  }

  const workerOf = (work: WorkDefinition[]) => hf.worker([checkout, replies, ...work])
  return {
    ...db,
    admin,
    payments,
    replies,
    note,
    warn,
    handlersOf,
    consumer,
    workerOf,
    order: (id: string) => checkout.start(hf, undefined, { id }),
    /** Lets the consumers catch up one after another, so that the test decides which of them comes first. */
    async drain(...consumers: WorkDefinition[][]) {
      for (const work of consumers) await workerOf(work).drain()
    },
    effects: async () => (await db.query('select what from effect')).map(({ what }) => what).sort(),
    deadLetters: async () => (await admin.deadLetters())?.items.map((item) => JSON.stringify(item)),
    retryDeadLetters: () => admin.run({ action: 'dead-letters.retry', filter: { all: true } }, ANN),
  }
}

/** A command as the application's own client would pass it to `consumer.handle`. */
const recordOf = (id: string) => ({
  id,
  value: '{"type":"charge","data":"a"}',
  headers: {
    'holdfast-saga': 'a',
    'holdfast-step': 'charge',
    'holdfast-phase': 'do',
    'holdfast-reply-topic': 'replies',
  },
})

describe.each(storeKinds)('a declined command on %s', (kind) => {
  const outbox = `${kind === 'postgres' ? 'holdfast.' : ''}holdfast_outbox`
  const repliesOf = async ({ query }: Awaited<ReturnType<typeof openShop>>) =>
    (await query<{ payload: string }>(`select payload from ${outbox}`)).map(
      ({ payload }) => JSON.parse(payload).type,
    )

  it('shows as refused to operators, and is sent again if they retry the saga', async () => {
    const { order, drain, consumer, admin, url, effects } = await openShop(kind)
    const bank = consumer('bank', { onCharge: refusingOnce() })
    await order('a')
    await drain(bank)
    expect(await admin.workItem('a')).toMatchObject({
      state: 'failed',
      timeline: expect.arrayContaining([expect.objectContaining({ kind: 'message', status: 'refused' })]),
      signals: [{ received: true }],
    })
    expect((await cli(['find', 'a', '--store', url])).out).toMatch(/charge.*refused.*no_money/)
    expect((await cli(['status', '--store', url])).out).not.toContain('FAILED')

    await admin.run({ action: 'work.retry', filter: { ids: ['a'] }, from: 'charge' }, ANN)
    await drain(bank)
    expect(await effects()).toEqual(['bank charges a'])
  })

  it.each([{}, { participant: 'bank' }])(
    'is not refunded by a handler that lacks sagaHandler, while other consumers still get the refund (%j)',
    async (options) => {
      const { order, drain, payments, handlersOf, note, admin, effects, deadLetters } = await openShop(kind)
      const { charge } = handlersOf('bank', { onCharge: refusingOnce(), ...options })
      const work = [
        payments.consumer('bank', { charge, refund: (tx, id) => note(tx, `bank refunds ${id}`) }),
        payments.consumer('audit', { refund: (tx, id) => note(tx, `audit sees ${id}`) }),
      ]
      await order('a')
      await drain(work)
      expect(await effects()).toEqual(['audit sees a'])

      // The second charge succeeds, so the earlier refusal must not suppress its refund.
      await admin.run({ action: 'work.retry', filter: { ids: ['a'] }, from: 'charge' }, ANN)
      await drain(work)
      await admin.run({ action: 'work.cancel', filter: { ids: ['a'] } }, ANN)
      await drain(work)
      expect(await effects()).toEqual(['audit sees a', 'audit sees a', 'bank charges a', 'bank refunds a'])
      expect(await deadLetters()).toEqual([])
    },
  )

  it('logs one warning if a separate consumer handles its compensation without sagaHandler', async () => {
    const { order, drain, payments, handlersOf, warn } = await openShop(kind)
    const { charge, refund } = handlersOf('bank', { onCharge: refuse })
    for (const id of ['a', 'b']) await order(id)
    await drain([
      payments.consumer('bank', { charge }),
      payments.consumer('behind-middleware', { refund: (...given) => refund(...given) }),
      payments.consumer('plain', { refund() {} }),
    ])
    expect(warn.mock.calls.filter(([message]) => message.includes('without sagaHandler'))).toEqual([
      [expect.any(String), { group: 'plain', topic: 'payments' }],
    ])
  })

  it('throws the same error in a replay, so that the saga can try another card', async () => {
    const { hf, payments, replies, consumer, effects } = await openShop(kind)
    const pay = hf.saga('pay', async (s) => {
      const charge = (card: string) =>
        s.message('charge', payments, 'charge', card, {
          reply: { on: replies },
          compensate: { type: 'refund', data: card },
        })
      const reason = await charge('first').catch((error) => error.cause.reason)
      await charge('second')
      return reason
    })
    const handle = await pay.start(hf, undefined)
    await hf
      .worker([pay, replies, ...consumer('bank', { onCharge: refusingOnce() })], { alwaysReplay: true })
      .drain()
    expect(await effects()).toEqual(['bank charges second'])
    expect(await handle.result()).toBe('no_money')
  })

  it('makes its saga stuck after the pivot, until an operator resends the command with --accept-repeat', async () => {
    const { hf, payments, replies, consumer, url, effects } = await openShop(kind)
    const pay = hf.saga('pay', async (s) => {
      const forward = await s.pivot('ship', () => {})
      await forward.message('charge', payments, 'charge', 'a', { reply: { on: replies } })
    })
    const worker = hf.worker([pay, replies, ...consumer('bank', { onCharge: refusingOnce() })])
    const handle = await pay.start(hf, undefined)
    await worker.drain()
    expect(await handle.state()).toBe('stuck')
    const retry = ['sagas', 'retry', handle.id, '--from', 'charge', '--store', url]
    expect(JSON.stringify(await cli(retry))).toContain('--accept-repeat')
    expect(await handle.state()).toBe('stuck')
    await cli([...retry, '--accept-repeat', 'charge'])
    await worker.drain()
    expect([await handle.state(), await effects()]).toEqual(['completed', ['bank charges a']])
  })

  it('replies once with consumer.handle, and a late duplicate does not charge', async () => {
    const shop = await openShop(kind)
    const bank = shop.payments.consumer('bank', shop.handlersOf('bank', { onCharge: refusingOnce() }))
    for (const id of ['first', 'first', 'copy']) await bank.handle(recordOf(id))
    expect([await shop.effects(), await repliesOf(shop)]).toEqual([[], ['refusal']])
  })

  it.each(['first', 'copy'])(
    'is not recorded as refused if a duplicate with the id "%s" has succeeded in between',
    async (id) => {
      const shop = await openShop(kind)
      const bank = shop.payments.consumer('bank', shop.handlersOf('bank', { onCharge: refusingOnce() }))
      failpoints.arm('participant.refused', () => bank.handle(recordOf(id)), { times: 1 })
      await bank.handle(recordOf('first'))
      expect([await shop.effects(), await repliesOf(shop)]).toEqual([['bank charges a'], ['reply']])
    },
  )

  it('does not affect the other commands of its batch, even if its error is wrapped', async () => {
    const { order, drain, payments, handlersOf, effects, deadLetters } = await openShop(kind)
    const [accepting, refusing] = [handlersOf('bank'), handlersOf('bank', { onCharge: refuse })]
    const bank = payments.batchConsumer(
      'bank',
      async (tx, events, context) => {
        for (const { type, data, ...event } of events)
          await (data === 'b' ? refusing : accepting)
            [type](tx, data, { ...event, ...context })
            .catch((cause) => {
              throw new Error('could not charge', { cause })
            })
      },
      ONCE,
    )
    for (const id of ['a', 'b', 'c']) await order(id)
    await drain([], [bank])
    expect([await effects(), await deadLetters()]).toEqual([['bank charges a', 'bank charges c'], []])
  })

  it('cannot be faked by a successful reply whose data looks like a refusal', async () => {
    const { order, drain, consumer, admin } = await openShop(kind)
    await order('a')
    await drain(consumer('bank', { onCharge: () => ({ $holdfast: 'refusal', value: { reason: 'no' } }) }))
    expect(await admin.workItem('a')).toMatchObject({ waitsFor: 'signal' })
  })

  const fetch = async () =>
    Response.json({ error: { code: 'STEP_REFUSED', reason: 'no_money' } }, { status: 409 })
  const callOther = () => callStep('http://other', { saga: 'a', step: 'b', phase: 'do', epoch: 1n, fetch })

  it.each([
    ['the saga waits for no reply', { hasReply: false }, { onCharge: refuse }],
    ['the refusal comes from another participant', {}, { onCharge: callOther }],
    ['the command is a compensation', {}, { onRefund: refuse }],
  ])('is an ordinary failure if %s', async (_, options, setup) => {
    const { order, drain, consumer, deadLetters } = await openShop(kind, options)
    const handle = await order('a')
    await drain(consumer('bank', setup))
    await handle.cancel()
    await drain(consumer('bank', setup))
    expect(await deadLetters()).toEqual([expect.stringContaining('no_money')])
  })
})

describe.each(storeKinds)('two consumers of a command on %s', (kind) => {
  const BILLING = { participant: 'billing' }
  const NAMES_THE_OPTION = expect.stringMatching(/participant option only on the consumer that you added/)
  const both = (name: string, id = 'a') => [`${name} charges ${id}`, `${name} refunds ${id}`]

  it('both handle every command and its compensation with the participant option', async () => {
    const { order, drain, consumer, effects } = await openShop(kind)
    const work = [...consumer('stock'), ...consumer('billing', BILLING)]
    const ids = Array.from({ length: 20 }, (_, n) => `o${n}`)
    const orders = await Promise.all(ids.map(order))
    await drain(work)
    for (const handle of orders) await handle.cancel()
    await drain(work)
    expect(await effects()).toEqual(
      ids.flatMap((id) => [...both('billing', id), ...both('stock', id)]).sort(),
    )
  })

  it.each(['first', 'second'])(
    'refund only what was charged if the %s reply is a refusal',
    async (position) => {
      const { order, drain, consumer, effects, deadLetters } = await openShop(kind)
      const work = [consumer('billing', { ...BILLING, onCharge: refuse }), consumer('stock')]
      const handle = await order('a')
      await drain(...(position === 'first' ? work : work.toReversed()))
      await handle.cancel()
      await drain(...work)
      expect(await handle.state()).toBe(position === 'first' ? 'failed' : 'cancelled')
      expect([await effects(), await deadLetters()]).toEqual([both('stock'), []])
    },
  )

  it.each([
    ['declined', { onCharge: refuse }],
    ['compensated', {}],
  ])(
    'report the missing `participant` option even if the first consumer has %s the command',
    async (_, setup) => {
      const { order, drain, consumer, deadLetters } = await openShop(kind)
      const handle = await order('a')
      await drain(consumer('stock', setup))
      await handle.cancel()
      await drain(consumer('stock', setup), consumer('billing'))
      expect(await deadLetters()).toEqual([NAMES_THE_OPTION, NAMES_THE_OPTION])
    },
  )

  describe.each(['payments', 'refunds'])('with compensations on the topic "%s"', (refundsOn) => {
    it('refund an order that was placed before the second consumer was deployed', async () => {
      const { order, drain, workerOf, consumer, effects, deadLetters } = await openShop(kind, { refundsOn })
      const handle = await order('a')
      await drain(consumer('stock'))
      await advance(workerOf(consumer('stock')), DAY_MS) // the queue deletes the command
      await handle.cancel()
      await drain(consumer('stock'), consumer('billing', BILLING))
      expect([await effects(), await deadLetters()]).toEqual([both('stock'), []])
    })

    it('that lacked the `participant` option can be repaired with the SQL in its doc comment, whichever of them failed', async () => {
      const shop = await openShop(kind, { refundsOn })
      const { order, drain, consumer, effects, deadLetters } = shop
      const first = await order('a')
      await drain(consumer('stock'), consumer('billing'))
      const second = await order('b')
      await drain(consumer('billing'), consumer('stock'))
      expect(await effects()).toEqual(['billing charges b', 'stock charges a'])
      expect(await deadLetters()).toEqual([NAMES_THE_OPTION, NAMES_THE_OPTION])

      const source = readFileSync(new URL('../../src/api/saga-messages.ts', import.meta.url), 'utf8')
      const [, repair = ''] = /```sql\s+begin;(.*?);\s+commit;/s.exec(source.replace(/^ *\*/gm, '')) ?? []
      for (const statement of repair.split(';'))
        await shop.query(kind === 'sqlite' ? statement.replaceAll('holdfast.', '') : statement)
      await shop.retryDeadLetters()
      const repaired = [consumer('billing', BILLING), consumer('stock')]
      await drain(...repaired)
      for (const handle of [first, second]) await handle.cancel()
      await drain(...repaired)
      expect(await effects()).toEqual(
        ['a', 'b'].flatMap((id) => [...both('billing', id), ...both('stock', id)]).sort(),
      )
      expect(await deadLetters()).toEqual([])
    })
  })

  it("still create a dead letter for a compensation if one consumer's record of the step has expired", async () => {
    const { order, drain, workerOf, consumer, deadLetters } = await openShop(kind)
    const work = [...consumer('stock', { retentionMs: DAY_MS }), ...consumer('billing', BILLING)]
    const handle = await order('a')
    await drain(work)
    await advance(workerOf(work), 2 * DAY_MS)
    await handle.cancel()
    await drain(work)
    expect(await deadLetters()).toEqual([expect.stringContaining('no record that the step succeeded')])
  })

  it('lose no refund if the `participant` option is set on the existing consumer by mistake', async () => {
    const { order, drain, consumer, effects } = await openShop(kind, { hasReply: false })
    const handle = await order('a')
    await drain(consumer('stock'))
    await handle.cancel()
    await drain(consumer('stock', { participant: 'stock' }))
    expect(await effects()).toEqual(both('stock'))
  })

  it('are not confused with a renamed consumer, or with the retry of a dead letter', async () => {
    const { hf, payments, admin, handlersOf, drain, consumer, effects, deadLetters, retryDeadLetters } =
      await openShop(kind)
    const { headers } = recordOf('')
    await payments.publish(hf, 'charge', 'a', { headers })
    await drain(consumer('stock', { onCharge: () => Promise.reject(new Error('a bug')) }))
    await retryDeadLetters()
    await drain(consumer('stock'))
    await admin.run({ action: 'consumers.rename', filter: { name: 'stock' }, to: 'depot' }, ANN)
    await payments.consumer('depot', handlersOf('depot')).handle(recordOf('copy'))
    await payments.publish(hf, 'refund', 'a', { headers: { ...headers, 'holdfast-phase': 'compensate' } })
    await drain(consumer('depot'))
    expect([await effects(), await deadLetters()]).toEqual([['depot refunds a', 'stock charges a'], []])
  })
})
