/** Runs the contract of a saga's step on the participants in TypeScript. test/system/python has those in Python. */
import { createServer } from 'node:http'
import {
  databaseBroker,
  defineSagaReplies,
  type EventContext,
  holdfast,
  type OwnTransaction,
  replyToSaga,
  sagaHandler,
  silentLog,
} from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { sagaStep, toNodeHandler } from 'holdfast/http'
import { expect, onTestFinished } from 'vitest'
import type { z } from 'zod'
import { until } from '#support/wait'
import { failpoints } from '../../src/api/testing/index.ts'
import { deferred } from '../../src/core/time/deferred.ts'
import {
  charge,
  describeSagaStepContract,
  linkOverTcp,
  openProxy,
  Payment,
  refund,
} from '../contracts/saga-step.ts'
import { listen } from './listen.ts'

type Converted = z.output<typeof Payment>

describeSagaStepContract('s.http to sagaStep', async (situation) => {
  const route = sagaStep(situation.bank.hf, {
    schema: Payment,
    do: charge,
    compensate: (tx, payment) => refund(tx, payment as Converted),
  })
  const service = await listen(createServer(toNodeHandler(route)))
  onTestFinished(async () => service[Symbol.asyncDispose]())
  return linkOverTcp(situation, 'http', Number(new URL(service.url).port))
})

describeSagaStepContract('s.transaction on another database', async (situation) => {
  const { bank, fault, retry, warnings } = situation
  const url = new URL(bank.url)
  const losesCommit = fault === 'duplicate' || fault === 'lost reply'
  let hasCharged = false
  let hasOccurred = false
  const proxy = await openProxy(situation, {
    target: { host: url.hostname, port: Number(url.port) },
    onChunk(chunk, direction) {
      if (!losesCommit || !hasCharged || hasOccurred || direction === 'up') return undefined
      hasOccurred = chunk.includes('COMMIT')
      return hasOccurred ? 'cut' : undefined
    },
  })
  url.port = String(proxy.port)
  const on = holdfast(url.href, { log: silentLog })
  onTestFinished(() => on.close())

  const released = deferred<void>()
  function holdBack(): Promise<void> {
    hasOccurred = true
    return released.promise
  }
  if (fault === 'delay') failpoints.arm('participant.begun', holdBack, { times: 1 })
  return {
    call: (s, order) =>
      s.transaction(
        'charge',
        (tx) => {
          hasCharged = true
          return charge(tx, Payment.parse(order))
        },
        { on, retry, compensate: (tx, { result }) => refund(tx, { cents: Number(result) }) },
      ),
    hasFaultOccurred: () => (fault === 'outage' ? warnings() > 1 : hasOccurred),
    heal: fault === 'outage' ? proxy.reopen : async () => released.resolve(),
  }
})

describeSagaStepContract('s.message to sagaHandler', async ({ shop, bank, fault, retry }) => {
  const hf = holdfast(bank.url, { broker: () => databaseBroker(shop.hf), log: silentLog })
  onTestFinished(() => hf.close())
  const admin = createAdmin(hf)
  const definition = { events: { charge: Payment, refund: Payment }, key: () => 'ada' }
  const commands = shop.hf.topic('payments', definition)
  const replies = defineSagaReplies(shop.hf, 'replies')

  const handleCharge = sagaHandler(hf, async (tx, payment: Converted, { replyTo }) =>
    replyToSaga(hf, tx, replyTo, await charge(tx, payment)),
  )
  let deliveries = 0
  async function deliverCharge(tx: OwnTransaction, payment: Converted, context: EventContext) {
    const isFirst = ++deliveries === 1
    if (isFirst && fault === 'delay') throw Object.assign(new Error('a dead letter'), { final: true })
    // The copy has a new id, so the inbox lets it through to the barrier.
    if (isFirst && fault === 'duplicate')
      await commands.publish(shop.hf, 'charge', { euros: 12, card: 'good' }, { headers: context.headers })
    await handleCharge(tx, payment, context)
  }
  const handlers = { charge: deliverCharge, refund: sagaHandler(hf, refund) }
  const worker = hf.worker([hf.topic('payments', definition).consumer('bank', handlers, { retry })])
  if (fault !== 'outage') await worker.start()

  const shopHas = async (rows: string) => (await shop.query(`select 1 from ${rows}`)).length > 0
  return {
    call: (s, order) =>
      s.message('charge', commands, 'charge', order, {
        reply: { on: replies },
        compensate: { type: 'refund', data: order },
      }),
    work: fault === 'lost reply' ? [] : [replies],
    hasFaultOccurred: () =>
      fault === 'outage' ? shopHas('holdfast_queue_message') : deliveries > Number(fault === 'duplicate'),
    async heal() {
      if (fault === 'outage') return worker.start()
      await admin.run(
        { action: 'dead-letters.retry', filter: { all: true }, acceptRisk: true },
        { actor: 'ann' },
      )
      return until(async () => (await admin.deadLetters())?.items.length === 0)
    },
    async settle() {
      await until(
        async () => !(await shopHas('holdfast_outbox')) && !(await shopHas('holdfast_queue_pending')),
      )
      expect(await bank.query('select error from holdfast.holdfast_inbox_parked')).toEqual([])
      if (fault !== 'delay') expect((await admin.deadLetters())?.items).toEqual([])
    },
  }
})
