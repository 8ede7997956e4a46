/**
 * Runs `npm start -- --flow saga` as a child process.
 * @module-tag slow
 */
import { expect, it } from 'vitest'
import { tempFolder } from '#support/files'
import { holdfast as command } from '../../cli/run.ts'
import { runFlow } from './start-demo.ts'

interface Run {
  readonly mode: string
  readonly anomalies: Readonly<Record<string, number>>
  readonly findings: readonly { readonly kind: string; readonly text: string }[]
  readonly everythingEnded: boolean
  readonly kills: number
  readonly faults: Readonly<Record<string, number>>
}

const demo = (args: string) => runFlow<Run>('saga', ['--only', 'holdfast', ...args.split(' ')])

it('completes or compensates every order while processes are killed and paused', async () => {
  using folder = tempFolder('saga-flow')
  const { code, runs, ok, stderr } = await demo(`--orders 60 --keep ${folder.path}`)
  expect([code, ok], stderr).toEqual([0, true])
  const [holdfast] = runs as [Run]
  expect(Object.values(holdfast.anomalies)).toEqual([0, 0, 0, 0, 0, 0, 0, 0])
  expect(holdfast.everythingEnded).toBe(true)
  expect(holdfast.kills).toBeGreaterThan(0)
  expect(holdfast.faults.pause).toBeGreaterThan(0)

  // Declined cards and sold-out dishes are refusals, which leave nothing for an operator to repair.
  const store = ['--store', `sqlite:${folder.file('holdfast/order.db')}`]
  expect((await command(['sagas', 'list', '--state', 'failed', ...store])).out).toContain('place-order')
  expect(await command(['status', ...store])).toMatchObject({
    code: 0,
    out: expect.not.stringContaining('FAILED'),
  })
})

it('accepts a stale update from a paused process if the epoch check is disabled', async () => {
  const { code, runs } = await demo('--orders 60 --without epoch')
  expect(code, JSON.stringify(runs[0])).toBe(1)
  const stale = runs[0]?.findings.filter(({ text }) => /but the tracking page shows "received"$/.test(text))
  expect(stale?.length, JSON.stringify(runs[0])).toBeGreaterThan(0)
})

it('charges twice and exits with 1 if the barrier is disabled', async () => {
  const { code, runs } = await demo('--orders 60 --without barrier --faults heavy')
  expect(code).toBe(1)
  expect(runs[0]?.anomalies.chargedTwice, JSON.stringify(runs[0])).toBeGreaterThan(0)
})
