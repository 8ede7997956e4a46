/** The input of `compensate`, after a deploy has changed the step's schema. */
import { HoldfastError } from 'holdfast'
import { callStep, sagaStep } from 'holdfast/http'
import { expect, it, onTestFinished, vi } from 'vitest'
import { z } from 'zod'
import { freshHoldfast } from '#support/fresh-holdfast'

const Cents = z.number().transform((euros) => euros * 100)
const throwing = (error: Error) => ({
  '~standard': { version: 1 as const, vendor: 'test', validate: () => Promise.reject(error) },
})

async function openBank() {
  const warn = vi.fn()
  const bank = await freshHoldfast('sqlite', { log: { warn, error() {} } })
  onTestFinished(async () => bank[Symbol.asyncDispose]())
  const refunds: unknown[] = []
  function send(phase: 'do' | 'compensate', schema: z.ZodType | ReturnType<typeof throwing>) {
    const route = sagaStep(bank.hf, { schema, do() {}, compensate: (_tx, input) => void refunds.push(input) })
    const call = { saga: 'a', step: 'charge', phase, epoch: 1n, input: 12 }
    return callStep('http://bank', { ...call, fetch: (url, init) => route(new Request(url, init)) })
  }
  return { send, refunds, warn }
}

it('a compensation runs with the raw input and logs one warning if the schema now rejects that input', async () => {
  const { send, refunds, warn } = await openBank()
  await send('do', Cents)
  for (const _ of ['first', 'duplicate']) await send('compensate', z.string())
  expect(refunds).toEqual([12])
  expect(warn.mock.calls).toEqual([
    [expect.stringContaining('raw input'), expect.objectContaining({ saga: 'a', step: 'charge' })],
  ])
})

it.each([new Error('no exchange rate'), new HoldfastError('STEP_REFUSED', { reason: 'no_rate' })])(
  'lets the saga retry the refund if the schema throws %s',
  async (error) => {
    const { send, refunds } = await openBank()
    await send('do', Cents)
    await expect(send('compensate', throwing(error))).rejects.toMatchObject({ code: 'STEP_UNANSWERED' })
    await send('compensate', Cents)
    expect(refunds).toEqual([1200])
  },
)

it('a compensation ignores an error from the input schema if its step never ran', async () => {
  const { send, refunds } = await openBank()
  const schema = throwing(new Error('a bug'))
  await expect(send('do', schema)).rejects.toMatchObject({ code: 'STEP_UNANSWERED' })
  await send('compensate', schema)
  expect(refunds).toEqual([])
})
