/** Formats the results of `holdfast race` as text, GitHub annotations and JUnit XML. */
import { readFileSync } from 'node:fs'
import { relative } from 'node:path'
import { oneLine, printable, shellWord } from 'holdfast/internal'
import { titleOf as findingTitle, raceLines } from '../../hunt/report/terminal.ts'
import { type RaceReport, renderReport } from '../../race/index.ts'
import { headline } from '../../race/report/difference-text.ts'
import { escapeText } from '../../race/report/escape-text.ts'
import type { CrashResult } from '../hunt/search-recorded.ts'

/** A race test that could not be run, or a file that could not be loaded. */
export interface SearchFailure {
  readonly file: string
  /** The name of the race test. Undefined if the file could not be loaded. */
  readonly race: string | undefined
  readonly code: string
  readonly message: string
  readonly cause: unknown
}

/** The result of one race test, or the error of a file that could not be loaded. */
export type RaceFileResult =
  { readonly file: string; readonly report: RaceReport } | CrashResult | SearchFailure

export function isFailure(searched: RaceFileResult): searched is SearchFailure {
  return 'code' in searched
}

/** Renders all reports. If `several` is true, each printed replay command names its test with --only. */
export function renderRaceResults(
  all: readonly RaceFileResult[],
  { full, several }: { readonly full: boolean; readonly several: boolean },
): string {
  return all
    .map((result) => {
      if (isFailure(result)) return `${titleOf(result)}: NOT SEARCHED\n  ${printable(result.message)}\n`
      if ('name' in result) return crashText(result)
      const { name } = result.report
      const only = several ? ` --only ${shellWord(name)}` : ''
      return renderReport(result.report, {
        full,
        command: `holdfast race ${shellWord(pathOf(result.file))}${only}`,
      })
    })
    .join('\n')
}

function crashText({ name, finding }: CrashResult): string {
  if (finding === undefined) return `${oneLine(name)}: not half done, or accepted\n`
  return `${[findingTitle(finding), ...raceLines(finding, 100)].join('\n')}\n`
}

function nameOf(result: RaceFileResult): string | undefined {
  return isFailure(result) ? result.race : ('name' in result ? result : result.report).name
}

function titleOf({ race, file }: SearchFailure): string {
  return oneLine(race ?? pathOf(file))
}

function pathOf(file: string): string {
  const path = relative(process.cwd(), file)
  return path.startsWith('..') ? file : path
}

/**
 * Returns the annotations that GitHub Actions shows next to the code.
 * @see https://docs.github.com/actions/reference/workflow-commands
 */
export function annotations(all: readonly RaceFileResult[]): string {
  const escaped = (text: string): string =>
    text.replaceAll('%', '%25').replaceAll('\r', '%0D').replaceAll('\n', '%0A')
  const property = (text: string): string => escaped(text).replaceAll(':', '%3A').replaceAll(',', '%2C')
  return all
    .flatMap((result) => {
      const problem = problemOf(result)
      if (problem === undefined) return []
      const place = `file=${property(pathOf(result.file))},line=${lineOf(result)}`
      return [`::error ${place},title=${property(problem.title)}::${escaped(problem.text)}\n`]
    })
    .join('')
}

function problemOf(result: RaceFileResult): { readonly title: string; readonly text: string } | undefined {
  if (isFailure(result)) return { title: `${titleOf(result)}: not searched`, text: result.message }
  if ('name' in result)
    return result.finding && { title: `${result.name}: half done`, text: crashText(result) }
  const { finding, name, tasks, ok } = result.report
  const report = renderReport(result.report)
  if (finding === undefined) return ok ? undefined : { title: `${name}: no verdict`, text: report }
  return { title: `${name}: ${finding.anomaly}`, text: `${headline(finding, tasks)}\n\n${report}` }
}

/** Returns the number of the first line that contains the test's name. Returns 1 if no line contains it. */
function lineOf(result: RaceFileResult): number {
  const name = nameOf(result)
  if (name === undefined) return 1
  try {
    return (
      Math.max(
        0,
        readFileSync(result.file, 'utf8')
          .split('\n')
          .findIndex((line) => line.includes(name)),
      ) + 1
    )
  } catch {
    return 1
  }
}

/** Returns JUnit XML with one test suite per file and one test case per race test. */
export function junit(all: readonly RaceFileResult[]): string {
  const files = [...new Set(all.map(({ file }) => file))]
  const suites = files.map((file) => {
    const cases = all.filter((result) => result.file === file)
    const failures = cases.filter(
      (result) => !isFailure(result) && ('name' in result ? result : result.report).finding !== undefined,
    ).length
    const errors = cases.filter(
      (result) => isFailure(result) || ('report' in result && isUntested(result.report)),
    ).length
    const seconds = cases.reduce((sum, result) => sum + secondsOf(result), 0)
    return `  <testsuite name="${escapeText(pathOf(file))}" tests="${cases.length}" failures="${failures}" errors="${errors}" time="${seconds.toFixed(3)}">
${cases.map((result) => caseOf(result)).join('\n')}
  </testsuite>`
  })
  return `<?xml version="1.0" encoding="UTF-8"?>\n<testsuites name="holdfast race">\n${suites.join('\n')}\n</testsuites>\n`
}

function caseOf(result: RaceFileResult): string {
  const name = isFailure(result) ? titleOf(result) : (nameOf(result) ?? '')
  const begin = `    <testcase classname="${escapeText(pathOf(result.file))}" name="${escapeText(name)}" time="${secondsOf(result).toFixed(3)}"`
  if (isFailure(result))
    return `${begin}><error type="${escapeText(result.code)}" message="${escapeText(oneLine(result.message))}"/></testcase>`
  if ('name' in result)
    return result.finding === undefined
      ? `${begin}/>`
      : `${begin}><failure type="half done" message="${escapeText(result.finding.difference)}">${escapeText(crashText(result))}</failure></testcase>`
  const { finding, tasks } = result.report
  if (isUntested(result.report))
    return `${begin}><error type="RACE_UNTESTED" message="no verdict">${escapeText(renderReport(result.report))}</error></testcase>`
  if (finding === undefined) return `${begin}/>`
  const text = escapeText(renderReport(result.report))
  return `${begin}><failure type="${escapeText(finding.anomaly)}" message="${escapeText(headline(finding, tasks))}">${text}</failure></testcase>`
}

function isUntested({ finding, ok }: RaceReport): boolean {
  return finding === undefined && !ok
}

function secondsOf(result: RaceFileResult): number {
  return 'report' in result ? result.report.coverage.seconds : 0
}
