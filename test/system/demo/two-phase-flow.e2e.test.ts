/**
 * Runs `npm start -- --flow two-phase` against the PostgreSQL server of the test suite.
 * @module-tag slow
 */
import { expect, inject, it } from 'vitest'
import { readFlow } from '../../../examples/food-delivery/flows.ts'
import { readTwoPhaseOptions } from '../../../examples/food-delivery/two-phase/options.ts'
import { runFlow } from './start-demo.ts'

interface Run {
  readonly mode: string
  readonly anomalies: Readonly<Record<string, number>>
  readonly kills: number
  readonly both: number
  readonly placed: number
}

const demo = (...args: string[]) => runFlow<Run>('two-phase', ['--store', inject('postgresUrl'), ...args])

it('leaves orders half done with separate commits, but not with two-phase commit', async () => {
  const { code, runs, ok, stderr } = await demo('--orders', '160', '--faults', 'heavy')
  expect([code, ok], stderr).toEqual([0, true])
  const [naive, holdfast] = runs as [Run, Run]
  expect(naive.anomalies.halfDone).toBeGreaterThan(0)
  expect(Object.values(holdfast.anomalies)).toEqual([0, 0, 0, 0, 0, 0])
  expect(holdfast.kills).toBeGreaterThan(0)
  expect(holdfast.both).toBeGreaterThanOrEqual(holdfast.placed)
})

it('leaves orders half done if the commit decision is not recorded', async () => {
  const { code, runs } = await demo(...'--orders 60 --only holdfast --without decision'.split(' '))
  expect(code).toBe(1)
  expect(runs[0]?.anomalies.halfDone).toBeGreaterThan(0)
})

it('parses --flow and rejects invalid options', async () => {
  expect(await readFlow(['--orders', '1'])).toBeUndefined()
  expect(await readFlow(['--json', '--flow', 'two-phase', '--orders', '7'])).toMatchObject({
    argv: ['--json', '--orders', '7'],
  })
  expect(await readFlow(['--flow=two-phase'])).toMatchObject({ argv: [] })
  await expect(readFlow(['--flow', 'by-post'])).rejects.toThrow(
    /--flow must be one of .*two-phase.*, got "by-post"/,
  )
  expect(readTwoPhaseOptions([])).toMatchObject({ orders: 1000, faults: 'default', without: undefined })
  expect(() => readTwoPhaseOptions(['--without', 'luck'])).toThrow(/--without must be one of decision/)
  expect(() => readTwoPhaseOptions(['--without', 'decision', '--only', 'naive'])).toThrow(
    /remove --only naive/,
  )
  expect(() => readTwoPhaseOptions(['--store', 'mysql://root:secret@db'])).toThrow(
    /^(?!.*secret)--store must be/,
  )
})
