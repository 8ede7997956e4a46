import { expect, it } from 'vitest'
import { isComplete, junitOf, type PairResult } from '../../src/hunt/report.ts'

it.each(['clean', 'apart', 'clean apart', 'clean unknown', 'untried'])(
  'JUnit agrees with the exit code for: %s',
  (kinds) => {
    const results = kinds
      .split(' ')
      .map((kind) => ({ kind, reason: '', pair: ['a', 'b'], isRemembered: false }) as PairResult)
    const report = { requests: 2, results, problems: [] }
    expect(junitOf(report).includes('errors="0"')).toBe(isComplete(report))
  },
)
