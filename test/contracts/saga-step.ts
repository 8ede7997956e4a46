/**
 * The contract of a saga's step, which must mean the same for every kind of participant. participant.ts checks
 * single HTTP requests, whereas this suite runs whole sagas and counts their effects in the participant's database.
 *
 * The participant is a bank on PostgreSQL. It converts the `euros` of its input to cents, with a schema if it can
 * have one, and then does what `charge` and `refund` do.
 */
import { once } from 'node:events'
import { connect } from 'node:net'
import {
  HoldfastError,
  type OwnTransaction,
  type SagaContext,
  silentLog,
  sql,
  type WorkDefinition,
} from 'holdfast'
import { describe, expect, it, onTestFinished } from 'vitest'
import { z } from 'zod'
import { type FreshHoldfast, freshHoldfast } from '#support/fresh-holdfast'
import { type TcpProxyOptions, tcpProxy } from '#support/tcp-proxy'
import { until } from '#support/wait'

export const Payment = z
  .object({ euros: z.number(), card: z.enum(['good', 'empty', 'flaky']) })
  .transform(({ euros, card }) => ({ cents: euros * 100, card }))
export type Order = z.input<typeof Payment>

const REFUSAL = { reason: 'no_money', details: { missing: 5 } }

/** Writes before it fails, so that a missing rollback shows. The sequence also counts runs that roll back. */
export async function charge(tx: OwnTransaction, { cents, card }: z.output<typeof Payment>) {
  const [row] = await tx.query(sql`insert into ledger (cents) values (${cents}) returning run`)
  if (card === 'empty') throw new HoldfastError('STEP_REFUSED', REFUSAL)
  if (card === 'flaky' && row?.run === 1) throw new Error('a bug')
  return cents
}

export async function refund(tx: OwnTransaction, { cents }: { readonly cents: number }): Promise<void> {
  await tx.execute(sql`insert into ledger (cents) values (${-cents})`)
}

/**
 * - `duplicate`: the step reaches the participant a second time.
 * - `delay`: the step is held back, but its compensation is not.
 * - `lost reply`: the step takes effect, but the saga does not hear of it.
 * - `outage`: the participant cannot be reached.
 */
export type Fault = 'duplicate' | 'delay' | 'lost reply' | 'outage'

export interface Situation {
  readonly shop: FreshHoldfast
  readonly bank: FreshHoldfast
  readonly fault: Fault | undefined
  readonly retry: { readonly maxAttempts: number; readonly initialDelayMs: number }
  /** The number of warnings that the shop has logged. */
  warnings(): number
}

/** Connects the shop's saga to the bank, with the situation's fault in between. */
export interface Link {
  /** Makes the step "charge", which has a compensation. */
  call(s: SagaContext, order: Order): Promise<unknown>
  /** The definitions that the shop's worker needs besides the saga. */
  readonly work?: readonly WorkDefinition[]
  hasFaultOccurred(): boolean | Promise<boolean>
  /** Ends an outage, or delivers a delayed step. */
  heal(): Promise<unknown>
  /** Waits until the bank has handled all that was sent. Needed only if the saga does not wait for that. */
  settle?(): Promise<unknown>
}

type OpenLink = (situation: Situation) => Promise<Link>

export function describeSagaStepContract(name: string, open: OpenLink): void {
  describe(`a step with ${name}`, () => {
    it('takes effect once, and returns its result', async () => {
      const { order, effects } = await startOrder(open, {})
      expect(await order.result()).toBe(1200)
      expect(await effects()).toEqual({ ledger: [1200], runs: 1 })
    })

    it('is neither retried nor refunded after a refusal, whose reason reaches the saga', async () => {
      const { order, effects, errors } = await startOrder(open, { card: 'empty' })
      await expect(order.result()).rejects.toMatchObject({
        code: 'WORK_FAILED',
        details: { error: { step: 'charge', ...REFUSAL } },
      })
      expect(errors[0]).toMatchObject({
        code: 'SAGA_STEP_FAILED',
        outcome: 'not-applied',
        message: 'step "charge" failed: the step was refused: no_money',
        cause: { code: 'STEP_REFUSED', ...REFUSAL },
      })
      expect(await effects()).toEqual({ ledger: [], runs: 1 })
    })

    it('rolls back after a failure, and is retried', async () => {
      const { order, effects } = await startOrder(open, { card: 'flaky' })
      expect(await order.result()).toBe(1200)
      expect(await effects()).toEqual({ ledger: [1200], runs: 2 })
    })

    it('does not run again for a duplicate', async () => {
      const { order, link, effects } = await startOrder(open, { fault: 'duplicate' })
      await until(link.hasFaultOccurred)
      expect(await order.result()).toBe(1200)
      expect(await effects()).toEqual({ ledger: [1200], runs: 1 })
    })

    it('has no effect if its compensation overtakes it', async () => {
      const { order, link, effects } = await startOrder(open, { fault: 'delay' })
      await until(link.hasFaultOccurred)
      await order.cancel()
      await expect(order.result()).rejects.toMatchObject({ code: 'WORK_CANCELLED' })
      await link.settle?.()
      await link.heal()
      expect(await effects()).toEqual({ ledger: [], runs: 0 })
    })

    it('is refunded once if the saga gives up after a lost reply', async () => {
      const { order, link, effects } = await startOrder(open, { fault: 'lost reply' })
      await until(link.hasFaultOccurred)
      await order.cancel()
      await expect(order.result()).rejects.toMatchObject({ code: 'WORK_CANCELLED' })
      expect(await effects()).toEqual({ ledger: [1200, -1200], runs: 2 })
    })

    it('waits during an outage without using up an attempt', async () => {
      const { order, link, effects } = await startOrder(open, { fault: 'outage' })
      await until(link.hasFaultOccurred)
      await link.heal()
      expect(await order.result()).toBe(1200)
      expect(await effects()).toEqual({ ledger: [1200], runs: 1 })
    })

    it('refunds what it has charged, even though its schema converts the amount', async () => {
      const { order, effects } = await startOrder(open, { isSoldOut: true })
      await expect(order.result()).rejects.toThrow('sold out')
      expect(await effects()).toEqual({ ledger: [1200, -1200], runs: 2 })
    })
  })
}

interface Scenario {
  readonly card?: Order['card']
  readonly fault?: Fault
  /** If true, the saga fails after the step. */
  readonly isSoldOut?: boolean
}

async function startOrder(open: OpenLink, { card = 'good', fault, isSoldOut }: Scenario) {
  let warnings = 0
  const bank = await freshHoldfast('postgres', { log: silentLog })
  onTestFinished(async () => bank[Symbol.asyncDispose]())
  const shop = await freshHoldfast('sqlite', { log: { warn: () => warnings++, error() {} } })
  onTestFinished(async () => shop[Symbol.asyncDispose]())
  await bank.query('create table ledger (run serial, cents integer)')

  // A retry would repair these two faults before the test has cancelled the saga.
  const delayMs = fault === 'delay' || fault === 'lost reply' ? 3_600_000 : 20
  const retry = { maxAttempts: fault === 'outage' ? 1 : 2, initialDelayMs: delayMs, maxDelayMs: delayMs }
  const link = await open({ shop, bank, fault, retry, warnings: () => warnings })
  const errors: unknown[] = []
  const checkout = shop.hf.saga('checkout', async (s) => {
    const cents = await link.call(s, { euros: 12, card }).catch((error: unknown) => {
      errors.push(error)
      throw error
    })
    if (isSoldOut) throw new Error('sold out')
    return cents
  })
  await shop.hf.worker([checkout, ...(link.work ?? [])]).start()

  async function effects() {
    await link.settle?.()
    const [found] = await bank.query(`
      select
        array(select cents from ledger order by run) as ledger,
        cast(nextval('ledger_run_seq') - 1 as integer) as runs`)
    return found
  }
  return { order: await checkout.start(shop.hf, undefined), link, errors, effects }
}

/** Starts a proxy for the duration of the test. In an outage, its port is closed until `reopen` is called. */
export async function openProxy({ fault }: Situation, options: TcpProxyOptions) {
  let proxy = await tcpProxy(options)
  const { port } = proxy
  onTestFinished(() => proxy.close())
  if (fault === 'outage') await proxy.close()
  return {
    port,
    async reopen() {
      proxy = await tcpProxy({ ...options, port })
    },
  }
}

/** Links the saga to a participant that listens on `port`. A duplicate is the retry after a lost response. */
export async function linkOverTcp(
  situation: Situation,
  kind: 'http' | 'thrift',
  port: number,
): Promise<Link> {
  const { fault, retry, warnings } = situation
  const target = { host: '127.0.0.1', port }
  let request = Buffer.alloc(0)
  let hasCut = false
  const proxy = await openProxy(situation, {
    target,
    onChunk(chunk, direction) {
      if (hasCut || fault === undefined || fault === 'outage') return undefined
      if (direction === 'up') request = Buffer.concat([request, chunk])
      hasCut = fault === 'delay' ? request.includes('euros') : direction === 'down'
      return hasCut ? 'cut' : undefined
    },
  })
  async function deliverRequest(): Promise<void> {
    const socket = connect(target)
    socket.write(request)
    await once(socket, 'data')
    socket.destroy()
  }
  const url = `${kind}://127.0.0.1:${proxy.port}/${kind === 'http' ? 'steps/' : ''}charge`
  return {
    call: (s, input) => s[kind]('charge', { url, input, retry, compensate: true }),
    hasFaultOccurred: () => (fault === 'outage' ? warnings() > 1 : hasCut),
    heal: fault === 'outage' ? proxy.reopen : deliverRequest,
  }
}
