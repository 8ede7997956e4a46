import { expect, it } from 'vitest'
import { changelogSteps } from './changelog.ts'
import { EDITS } from './upgrade-steps.ts'

const steps = changelogSteps()
const withDiff = steps.filter(({ diffs }) => diffs.length > 0)

it('has an edit for each step whose diff the changelog shows, and no other edit', () => {
  expect(Object.keys(EDITS)).toEqual(withDiff.map(({ heading }) => heading))
})

it('makes exactly the change that each diff shows', () => {
  for (const { heading, diffs } of withDiff)
    for (const { before, after } of diffs) {
      expect(after, heading).not.toBe(before)
      expect(EDITS[heading]?.(before), heading).toBe(after)
    }
})

it('finds a diff or a command in each step of the changelog', () => {
  expect(steps.filter(({ diffs, commands }) => diffs.length + commands.length === 0)).toEqual([])
})
