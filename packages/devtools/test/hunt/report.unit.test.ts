import { expect, it } from 'vitest'
import { huntHtml } from '../../src/hunt/report/html.ts'
import { junitOf } from '../../src/hunt/report/junit.ts'
import { isComplete, type ReportedResult } from '../../src/hunt/report/report.ts'
import { sarifOf } from '../../src/hunt/report/sarif.ts'
import { summaryLines } from '../../src/hunt/report/terminal.ts'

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
        }) as unknown as ReportedResult,
    )
    const report = { requests: 2, results, problems: [], accepted: new Map(), acceptedFile: '' }
    expect(junitOf(report).includes('errors="0"')).toBe(isComplete(report))
  },
)

it('lists the combinations that the time limit has left, and does not pass', () => {
  const untried = { kind: 'untried', reason: '', findings: [] } as const
  const variants = [{ kind: 'clean', runs: 10, findings: [] } as const, untried]
  const results: ReportedResult[] = [{ ...untried, variants, pair: ['a', 'b'], isRemembered: false }]
  const report = { requests: 3, results, problems: [], accepted: new Map(), acceptedFile: '' }
  for (const text of [
    summaryLines(report, 80).join(),
    huntHtml(report),
    junitOf(report),
    sarifOf(report, ''),
  ])
    expect(text).toContain('a × b: 1 of 2 combinations')
  expect(isComplete(report)).toBe(false)
})
