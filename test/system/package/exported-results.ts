/** An application's module that exports Holdfast's results without annotations. pack.e2e.test.ts compiles it. */
import {
  databaseBroker,
  defineSagaReplies,
  HoldfastError,
  type HttpStepOptions,
  holdfast,
  isHoldfastError,
  type RetryHints,
  sagaHandler,
  sql,
} from 'holdfast'
import { checkUpgrade, createAdmin } from 'holdfast/admin'
import { callStep, sagaStep } from 'holdfast/http'
import { inspectFileCounter, memoryCounter, readId } from 'holdfast/id'
import { createLocks, lockRows, mergeVersioned, readVersioned } from 'holdfast/lock'
import { createReplica, observedRemoveSet, pnCounter } from 'holdfast/replica'
import { createTwoPhase } from 'holdfast/two-phase'
import { z } from 'zod'

export const hf = holdfast('sqlite:shop.db')
export const { transaction, once, topic, job, saga, cron } = hf
export const listOrders = () => hf.transaction((tx) => tx.query(sql`select * from orders`))
export const firstOrder = () =>
  hf.once({ scope: 'test', idempotencyKey: 'k' }, async (tx) => (await tx.query('select 1'))[0])

export const broker = databaseBroker(hf)
export const backlog = () => broker.stats()
export const orders = hf.topic('orders', { events: { paid: z.string() }, key: (id) => id })
export const { publish, consumer, batchConsumer } = orders
export const replies = defineSagaReplies(hf, 'order-replies')
export const cook = sagaHandler(hf, (_tx, dish: string) => dish)

const charge: HttpStepOptions<unknown> = { url: 'http://payments/charge', compensate: true }
export const checkout = hf.saga('checkout', (s, _id: string) => s.http('charge', charge))
export const mail = hf.job('mail', (to: string) => ({ to, at: new Date() }))
export const start = () => Promise.all([checkout.start(hf, 'o-1'), mail.start(hf, 'ada')])
export const health = () => hf.worker([checkout, mail]).health()
export const route = sagaStep(hf, { do: (tx) => tx.query('select 1') })
export const call = () => callStep(charge.url, { saga: 's', step: 'charge', phase: 'do', epoch: 1n })

export const declined = new HoldfastError('STEP_REFUSED', { reason: 'declined' })
export const codeOf = (error: unknown) => isHoldfastError(error) && error.code
export const causeOf = (error: unknown) => isHoldfastError(error, 'WORK_FAILED') && error.details.error
export const detailsOf = (error: unknown) => isHoldfastError(error) && error.details
// @ts-expect-error the hint is spelled `final`
export const misspelled = { isFinal: true } satisfies RetryHints

export const lockAccount = () => hf.transaction((tx) => lockRows(hf, tx, 'account', { id: 1 }))
export const readDish = () => readVersioned(hf, 'dish', { id: 7 })
export const like = () => mergeVersioned(hf, 'dish', { id: 7 }, () => ({ likes: 1 }))
export const holders = async () => (await createLocks(hf).list()).flatMap((lock) => lock.holders)

export const both = createTwoPhase(hf, { shop: hf })
export const { decisions, prepared, recover } = both
export const pending = async () => [(await both.recover()).pending, (await both.prepared()).branches]

const collections = { likes: { merge: pnCounter }, tags: { merge: observedRemoveSet<string>() } }
export const replica = createReplica(hf, { id: 'a', members: ['a'], collections })
export const { pull, stats } = replica.replication({ peers: {} })
export const changes = replica.changes('likes')
export const tags = () => replica.get(hf, 'tags', 'soup')
export const sides = async () =>
  (await replica.conflicts()).map(({ sides, decision }) => ({ sides, decision }))

export const parsedId = readId('42')
export const counters = () => Promise.all([inspectFileCounter('ids'), memoryCounter().open(0)])
export const admin = { ...createAdmin(hf) }
export const problems = async () => (await checkUpgrade(hf, [checkout])).problems
