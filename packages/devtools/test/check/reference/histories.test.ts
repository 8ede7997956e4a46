/**
 * Compares our verdicts with the known verdicts of histories from other projects. These files are not in the
 * repository. HOLDFAST_TEST_HISTORIES names their folder (default: `../shared/histories`).
 */
import { existsSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { expect, it } from 'vitest'
import { root } from '../../../../../test/support/checkout.ts'
import { linearizabilitySets } from './linearizability.ts'
import { transactionSets } from './transactions.ts'

const folder = resolve(root, process.env.HOLDFAST_TEST_HISTORIES ?? '../shared/histories')

it.each([...linearizabilitySets(folder), ...transactionSets(folder)])('agrees with $name', (set) => {
  expect(existsSync(join(folder, set.folder)), `the folder ${set.folder} exists`).toBe(true)
  const verdicts = Array.from(set.cases(), (one) => ({ ...one, actual: one.actual() }))
  expect(verdicts.length).toBeGreaterThan(0)
  expect(verdicts.filter(({ actual, expected }) => actual !== expected)).toEqual([])
})
