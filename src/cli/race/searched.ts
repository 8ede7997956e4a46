/** Formats the results of `holdfast race` as text, GitHub annotations and JUnit XML. */
import { readFileSync } from 'node:fs'
import { relative } from 'node:path'
import { oneLine, printable } from '../../core/printable.ts'
import { escapeText } from '../../history/report/svg-text.ts'
import { headline } from '../../race/difference-text.ts'
import { type RaceReport, renderReport } from '../../race/index.ts'

/** A race that could not be searched, or a file that could not be loaded. */
export interface SearchFailure {
  readonly file: string
  /** Undefined if the file could not be loaded. */
  readonly race: string | undefined
  readonly code: string
  readonly message: string
  /** The original error. */
  readonly cause: unknown
}

/** The result for one race, or for one file that could not be loaded. */
export type Searched = { readonly file: string; readonly report: RaceReport } | SearchFailure

export function isFailure(searched: Searched): searched is SearchFailure {
  return 'code' in searched
}

/** Renders all reports. If `several` is true, each replay command selects its race with --only. */
export function searchedText(
  all: readonly Searched[],
  { full, several }: { readonly full: boolean; readonly several: boolean },
): string {
  return all
    .map((one) => {
      if (isFailure(one)) return `${titleOf(one)}: NOT SEARCHED\n  ${printable(one.message)}\n`
      const { name } = one.report
      const only = several ? ` --only ${quoted(name)}` : ''
      return renderReport(one.report, { full, command: `holdfast race ${quoted(pathOf(one.file))}${only}` })
    })
    .join('\n')
}

function titleOf({ race, file }: SearchFailure): string {
  return oneLine(race ?? pathOf(file))
}

function pathOf(file: string): string {
  const path = relative(process.cwd(), file)
  return path.startsWith('..') ? file : path
}

/** Quotes the text for a POSIX shell, if necessary. */
function quoted(text: string): string {
  return /^[\w./@:-]+$/.test(text) ? text : `'${text.replaceAll("'", `'\\''`)}'`
}

/**
 * Returns the annotations that GitHub Actions shows next to the code.
 * @see https://docs.github.com/actions/reference/workflow-commands
 */
export function annotations(all: readonly Searched[]): string {
  const escaped = (text: string): string =>
    text.replaceAll('%', '%25').replaceAll('\r', '%0D').replaceAll('\n', '%0A')
  const property = (text: string): string => escaped(text).replaceAll(':', '%3A').replaceAll(',', '%2C')
  return all
    .flatMap((one) => {
      const told = problemOf(one)
      if (told === undefined) return []
      const place = `file=${property(pathOf(one.file))},line=${lineOf(one)}`
      return [`::error ${place},title=${property(told.title)}::${escaped(told.text)}\n`]
    })
    .join('')
}

function problemOf(one: Searched): { readonly title: string; readonly text: string } | undefined {
  if (isFailure(one)) return { title: `${titleOf(one)}: not searched`, text: one.message }
  const { finding, name, tasks, ok } = one.report
  const report = renderReport(one.report)
  if (finding === undefined) return ok ? undefined : { title: `${name}: no verdict`, text: report }
  return { title: `${name}: ${finding.anomaly}`, text: `${headline(finding, tasks)}\n\n${report}` }
}

/** Returns the number of the first line that contains the name of the race, or 1. */
function lineOf(one: Searched): number {
  const name = isFailure(one) ? one.race : one.report.name
  if (name === undefined) return 1
  try {
    return (
      Math.max(
        0,
        readFileSync(one.file, 'utf8')
          .split('\n')
          .findIndex((line) => line.includes(name)),
      ) + 1
    )
  } catch {
    return 1
  }
}

/** Returns JUnit XML with one test suite per file and one test case per race. */
export function junit(all: readonly Searched[]): string {
  const files = [...new Set(all.map(({ file }) => file))]
  const suites = files.map((file) => {
    const cases = all.filter((one) => one.file === file)
    const failures = cases.filter((one) => !isFailure(one) && one.report.finding !== undefined).length
    const errors = cases.filter((one) => isFailure(one) || isUntested(one.report)).length
    const seconds = cases.reduce((sum, one) => sum + secondsOf(one), 0)
    return `  <testsuite name="${escapeText(pathOf(file))}" tests="${cases.length}" failures="${failures}" errors="${errors}" time="${seconds.toFixed(3)}">
${cases.map((one) => caseOf(one)).join('\n')}
  </testsuite>`
  })
  return `<?xml version="1.0" encoding="UTF-8"?>\n<testsuites name="holdfast race">\n${suites.join('\n')}\n</testsuites>\n`
}

function caseOf(one: Searched): string {
  const name = isFailure(one) ? titleOf(one) : one.report.name
  const begin = `    <testcase classname="${escapeText(pathOf(one.file))}" name="${escapeText(name)}" time="${secondsOf(one).toFixed(3)}"`
  if (isFailure(one))
    return `${begin}><error type="${escapeText(one.code)}" message="${escapeText(oneLine(one.message))}"/></testcase>`
  const { finding, tasks } = one.report
  if (isUntested(one.report))
    return `${begin}><error type="RACE_UNTESTED" message="no verdict">${escapeText(renderReport(one.report))}</error></testcase>`
  if (finding === undefined) return `${begin}/>`
  const text = escapeText(renderReport(one.report))
  return `${begin}><failure type="${escapeText(finding.anomaly)}" message="${escapeText(headline(finding, tasks))}">${text}</failure></testcase>`
}

function isUntested({ finding, ok }: RaceReport): boolean {
  return finding === undefined && !ok
}

function secondsOf(one: Searched): number {
  return isFailure(one) ? 0 : one.report.coverage.seconds
}
