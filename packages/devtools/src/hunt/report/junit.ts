import { oneLine } from 'holdfast/internal'
import { escapeText } from '../../race/report/escape-text.ts'
import {
  coverageNotes,
  fails,
  type HuntReport,
  isAllApart,
  type PairResult,
  pairText,
  standingOf,
} from './report.ts'
import { raceLines } from './terminal.ts'

/** Returns JUnit XML with one test case for the recording and one per pair. */
export function junitOf(report: HuntReport): string {
  const { results, problems, accepted } = report
  const element = (tag: string, message: string, lines: readonly string[] = []): string =>
    `<${tag} message="${escapeText(oneLine(message))}">${lines.map(escapeText).join('\n')}</${tag}>`
  const apart = isAllApart({ results }) ? 'error' : 'skipped'
  const bodyOf = (result: PairResult): string => {
    const races = result.findings.filter((finding) => fails(standingOf(finding, accepted)))
    if (races[0] !== undefined)
      return element(
        'failure',
        races[0].difference,
        races.flatMap((race) => raceLines(race, 120)),
      )
    return result.kind === 'clean' ? '' : element(result.kind === 'apart' ? apart : 'error', result.reason)
  }
  const cases = [
    { name: 'recording', body: problems.length === 0 ? '' : element('error', problems.join('; ')) },
    ...results.map((result) => ({ name: pairText(result), body: bodyOf(result) })),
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
