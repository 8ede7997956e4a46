import { expect, it } from 'vitest'
import { junitOf } from '../../src/hunt/report/junit.ts'
import { isComplete, type PairResult } from '../../src/hunt/report/report.ts'

it.each(['clean', 'apart', 'clean apart', 'clean unknown', 'untried'])(
  'JUnit agrees with the exit code for: %s',
  (kinds) => {
    const results = kinds.split(' ').map(
      (kind) =>
        ({
          kind,
          reason: '',
          pair: ['a', 'b'],
          findings: [],
          isRemembered: false,
        }) as unknown as PairResult,
    )
    const report = { requests: 2, results, problems: [], accepted: new Map(), acceptedFile: '' }
    expect(junitOf(report).includes('errors="0"')).toBe(isComplete(report))
  },
)
