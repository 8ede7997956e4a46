import { expect, it } from 'vitest'
import { CRASH } from '../../src/hunt/plan/crash-suspects.ts'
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

it('after a timeout, lists the unsearched conflicts, suggests a longer timeout, and does not pass', () => {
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

it('lists a route as skipped, and still passes, if its shared code was searched through another route', () => {
  const shared = {
    kind: 'clean',
    findings: [],
    routes: ['a', 'b'],
    searchedRoutes: ['b'],
    isRemembered: false,
  } as const
  const results: ReportedResult[] = [
    { ...shared, pair: ['a', 'a'] },
    { ...shared, pair: ['b', CRASH] },
  ]
  const calls = ['a', 'b'].map((name, searched) => ({ name, recorded: 1, searched, leftOut: {} }))
  const report = { requests: 2, calls, results, problems: [], accepted: new Map(), acceptedFile: '' }
  const html = huntHtml(report)
  for (const text of [summaryLines(report, 80).join(), html, junitOf(report), sarifOf(report, '')]) {
    expect(text).toContain('1 route searched without a finding')
    expect(text).toContain('1 route sharing a conflict that was searched on another route')
    expect(text).toContain('1 of 2 routes checked for crashes')
    expect(text.includes('a: 1 recorded')).toBe(text === html)
  }
  expect(junitOf(report)).toContain('name="a"><skipped')
  expect(junitOf(report)).not.toContain('a × a')
  expect(isComplete(report)).toBe(true)
})

it('wraps long reasons, problems and routes', () => {
  const route = 'POST /organizations/:organization/members/:member'
  const reason = 'a long reason '.repeat(12)
  const results: ReportedResult[] = [
    { kind: 'unknown', reason, findings: [], pair: [route, route], routes: [route], isRemembered: false },
  ]
  const report = { requests: 1, results, problems: [reason], accepted: new Map(), acceptedFile: '' }
  expect(summaryLines(report, 80).filter((line) => line.length > 80)).toEqual([])
})
