import { oneLine } from 'holdfast/internal'
import { escapeText } from '../../race/report/escape-text.ts'
import { CRASH } from '../plan/crash-suspects.ts'
import { fails } from '../search/findings/entries.ts'
import { summaryOf } from '../search/findings/finding.ts'
import {
  byPair,
  coverageNotes,
  gapText,
  type HuntReport,
  isAllApart,
  pairText,
  type ReportedResult,
  SHARES_A_CONFLICT,
  separateEntriesIn,
  sharingRoutesOf,
} from './report.ts'
import { raceLines } from './terminal.ts'

/**
 * If a pair of routes has several results, its test case shows the one that comes first in this list. `apart` (the
 * calls need different rows) is last, so that it shows only if the pair could not be searched at all.
 */
const WORST_FIRST = ['unknown', 'untried', 'doubtful', 'clean', 'apart']

function worstOf(all: readonly ReportedResult[]): ReportedResult {
  return all.toSorted(
    (a, b) => WORST_FIRST.indexOf(a.kind) - WORST_FIRST.indexOf(b.kind),
  )[0] as ReportedResult
}

/**
 * Returns JUnit XML with one test case for the recording, and one for each race, each coverage gap, and each pair of
 * routes without a race. A route that was only covered through another route with the same code is marked as skipped.
 */
export function junitOf(report: HuntReport): string {
  const { results, problems, accepted, gaps = [] } = report
  const element = (tag: string, message: string, lines: readonly string[] = []): string =>
    `<${tag} message="${escapeText(oneLine(message))}">${lines.map(escapeText).join('\n')}</${tag}>`
  const apart = isAllApart(report) ? 'error' : 'skipped'
  const bodyOf = (result: ReportedResult): string => {
    if (result.kind === 'clean') return ''
    return element(
      { apart, doubtful: 'skipped', unknown: 'error', untried: 'error' }[result.kind],
      result.reason,
    )
  }
  const failures = separateEntriesIn(report).filter(fails)
  const failing = failures.flatMap(({ ids }) => ids)
  const sharing = sharingRoutesOf(report)
  const ownResults = results.filter(
    ({ kind, pair }) =>
      kind !== 'clean' || pair[1] === CRASH || !pair.some((route) => sharing.includes(route)),
  )
  const cases = [
    { name: 'recording', body: problems.length === 0 ? '' : element('error', problems.join('; ')) },
    ...failures.map(({ finding: race }) => ({
      name: race.id,
      body: element('failure', `${pairText(race)}: ${summaryOf(race)}`, raceLines(race, 120)),
    })),
    ...gaps.map((gap) => ({
      name: gap.id,
      body: element(accepted.has(gap.id) ? 'skipped' : 'error', gapText(gap)),
    })),
    ...sharing.map((name) => ({ name, body: element('skipped', SHARES_A_CONFLICT) })),
    ...[...byPair(ownResults)]
      .filter(([, all]) => !all.some(({ findings }) => findings.some(({ id }) => failing.includes(id))))
      .map(([name, all]) => ({ name, body: bodyOf(worstOf(all)) })),
  ]
  const count = (tag: string): number => cases.filter(({ body }) => body.startsWith(`<${tag}`)).length
  return `<?xml version="1.0" encoding="UTF-8"?>
<testsuites name="holdfast hunt">
  <testsuite name="holdfast hunt" tests="${cases.length}" failures="${count('failure')}" errors="${count('error')}" skipped="${count('skipped')}">
${cases.map(({ name, body }) => `    <testcase classname="hunt" name="${escapeText(name)}">${body}</testcase>`).join('\n')}
    <system-out>${coverageNotes(report).map(escapeText).join('\n')}</system-out>
  </testsuite>
</testsuites>
`
}
