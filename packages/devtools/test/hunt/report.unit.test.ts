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
          routes: ['a', 'b'],
          findings: [],
          isRemembered: false,
        }) as unknown as ReportedResult,
    )
    const report = { requests: 2, results, problems: [], accepted: new Map(), acceptedFile: '' }
    expect(junitOf(report).includes('errors="0"')).toBe(isComplete(report))
  },
)

it('lists the conflicts that the time limit has left, says which limit would do, and does not pass', () => {
  const conflict = { findings: [], pair: ['a', 'b'], routes: ['a', 'b'], isRemembered: false } as const
  const results: ReportedResult[] = [
    { ...conflict, kind: 'clean' },
    { ...conflict, kind: 'untried', reason: '' },
  ]
  const report = {
    requests: 3,
    results,
    secondsNeeded: 420,
    problems: [],
    accepted: new Map(),
    acceptedFile: '',
  }
  expect(summaryLines(report, 80).join()).toContain('--seconds 420 would finish')
  for (const text of [
    summaryLines(report, 80).join(),
    huntHtml(report),
    junitOf(report),
    sarifOf(report, ''),
  ])
    expect(text).toContain('a × b: 1 of 2 conflicts')
  expect(isComplete(report)).toBe(false)
})
