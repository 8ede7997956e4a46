import {
  checkArguments,
  count,
  type EntriesOf,
  flag,
  oneLine,
  plural,
  resolveOptions,
  text,
} from 'holdfast/internal'
import * as v from 'valibot'
import { changeText, headline, missingSerialError } from './difference-text.ts'
import { cut } from './escape-text.ts'
import { isReport, type RaceFinding, type RaceReport, type ReportedStep } from './report.ts'
import {
  activityTexts,
  answerText,
  coverageText,
  decisionText,
  locationText,
  noteTexts,
  outcomeTexts,
  preemptionsText,
  racingLines,
  remedyTexts,
  waitText,
} from './report-text.ts'

export interface RenderOptions {
  /** The width of the terminal in columns. Default 100. */
  readonly width?: number
  /** Shows every step, value and finding. By default the report fits on one screen. */
  readonly full?: boolean
  /** The command to print before `--replay`, such as `holdfast race FILE`. Default: none. */
  readonly command?: string
}

const RenderOptionsSchema = v.object({
  width: v.optional(count(1, 10_000), 100),
  full: v.optional(flag, false),
  command: v.optional(text),
} satisfies EntriesOf<RenderOptions>)

/** The maximum number of lines for all steps, unless `full` is set. */
const SCHEDULE_LINES = 22
/** The maximum number of lines for one step, unless `full` is set. */
const STEP_LINES = 3
const DIFFERENCES = 4
const OTHERS = 3

/**
 * Formats a report for a terminal. Shows the difference, the schedule, the remedies and the coverage.
 * @example
 * ```ts
 * console.log(renderReport(await explore(race)))
 * ```
 */
export function renderReport(report: RaceReport, options: RenderOptions = {}): string {
  checkArguments('renderReport', isReport(report))
  const { width, full, command } = resolveOptions('renderReport', RenderOptionsSchema, options)
  const { finding, tasks } = report
  const name = oneLine(report.name)
  const notes = noteTexts(report).map((text) => `  note:     ${text}`)
  const coverage = `  coverage: ${coverageText(report)}`
  if (finding === undefined) {
    const ran = activityTexts(report).map((text) => `  ran:      ${text}`)
    return [`${name}: ${report.ok ? 'no race found' : 'no verdict'}`, ...ran, ...notes, coverage, ''].join(
      '\n',
    )
  }
  const decision = decisionText(finding)
  return [
    `${name}: ${headline(finding, tasks)}`,
    `  ${finding.anomaly.toUpperCase()}${decision === undefined ? '' : `: ${decision}`}`,
    '',
    ...schedule(report, finding, width, full),
    '',
    ...racingLines(finding).map(({ location, steps }) => {
      const place = `  code:     ${oneLine(locationText(location))} (${steps})`
      return `${place}  ${cut(oneLine(location.source), Math.max(20, width - place.length - 2))}`.trimEnd()
    }),
    ...differences(report, finding, full),
    ...(finding.deadlock?.map(({ task, waitsFor, statement }) => {
      const text = oneLine(`${task} waits for ${waitsFor.join(', ')}: ${statement}`)
      return `  ${full ? text : cut(text, width - 2)}`
    }) ?? []),
    `  remedy:   ${finding.remedy}`,
    ...remedyTexts(finding, full).map((text) => `    ${full ? text : cut(text, 2 * width)}`),
    `  replay:   ${command === undefined ? '' : `${command} `}--replay ${finding.schedule}   (${preemptionsText(finding.preemptions)})`,
    ...others(report, full),
    ...notes,
    coverage,
    '',
  ].join('\n')
}

/** Lists the differences unless the headline covers them. With `full`, adds the rows of each serial order. */
function differences(report: RaceReport, finding: RaceFinding, full: boolean): string[] {
  const { difference } = finding
  const changes = (difference?.changes ?? []).map(changeText)
  const isInHeadline =
    headline(finding, report.tasks) === changes[0] || missingSerialError(finding) !== undefined
  if (!full && changes.length === 1 && isInHeadline) return []
  const order = difference === undefined ? '' : oneLine(difference.order.join(', then '))
  const shown = full ? changes : changes.slice(0, DIFFERENCES)
  const rest = changes.length - shown.length
  const lines = [
    ...(changes.length === 0 ? [] : [`  compared with ${order}:`]),
    ...shown.map((text) => `    ${text}`),
    ...(rest > 0 ? [`    and ${rest} more (--full)`] : []),
  ]
  if (!full) return lines
  return [
    ...lines,
    ...outcomeTexts(report, finding).map(
      ({ title, rows, values, errors }) =>
        `  ${oneLine(`${title}: ${[rows.join(', ') || 'no row differs', ...values, ...errors].join('; ')}`)}`,
    ),
  ]
}

function others({ others: all, tasks }: RaceReport, full: boolean): string[] {
  const shown = full ? all : all.slice(0, OTHERS)
  const rest = all.length - shown.length
  return [
    ...shown.map(
      (other) =>
        `  also:     ${headline(other, tasks)}   (${other.schedule.length > 40 ? other.anomaly : `--replay ${other.schedule}`})`,
    ),
    ...(rest > 0 ? [`  also:     ${rest} more kinds of difference (--full)`] : []),
  ]
}

/** Draws the schedule with one column per task. Omits the least important steps if it is too long. */
function schedule(report: RaceReport, finding: RaceFinding, width: number, full: boolean): string[] {
  const column = Math.max(24, Math.floor((width - 6) / report.tasks.length) - 2)
  const line = (cells: readonly string[], first: string): string =>
    `${first.padStart(4)}  ${cells.map((cell) => cell.padEnd(column)).join('  ')}`.trimEnd()
  const marked = new Set([
    ...finding.responsible,
    ...(finding.decision === undefined ? [] : [finding.decision]),
  ])
  const blocks = finding.steps.map((step) => {
    const text = full ? wrapText(describe(step), column) : shortLines(step, column)
    return {
      step,
      lines: text.map((cell, at) =>
        line(
          report.tasks.map((task) => (task === step.task ? cell : '')),
          at > 0 ? '' : `${marked.has(step.number) ? '*' : ''}${step.number}`,
        ),
      ),
    }
  })
  const names = report.tasks.map((task) => cut(oneLine(task), column))
  const head = [
    line(names, ''),
    line(
      names.map((one) => '-'.repeat(one.length)),
      '',
    ),
  ]
  const shown = full ? new Set(finding.steps) : importantSteps(finding, blocks)
  const rows = blocks.flatMap(({ step, lines }, at) => {
    if (shown.has(step)) return lines
    if (
      at > 0 &&
      !shown.has(finding.steps[at - 1] as ReportedStep) &&
      finding.steps[at - 1]?.task === step.task
    )
      return []
    const run = finding.steps.slice(at)
    const end = run.findIndex((next) => next.task !== step.task || shown.has(next))
    const count = end < 0 ? run.length : end
    const text = `… ${plural(count, 'more step')}`
    return [
      line(
        report.tasks.map((task) => (task === step.task ? text : '')),
        '',
      ),
    ]
  })
  return [...head, ...rows]
}

/** Selects the steps that fit on the screen. Prefers the causes of the race, then waits and errors. */
function importantSteps(
  { steps, responsible, decision }: RaceFinding,
  blocks: readonly { readonly step: ReportedStep; readonly lines: readonly string[] }[],
): ReadonlySet<ReportedStep> {
  const weight = (step: ReportedStep, at: number): number => {
    if (step.number === decision) return 0
    if (responsible.includes(step.number)) return 1
    if (step.error !== undefined || step.waitedFor !== undefined) return 2
    if (step.writes.length > 0) return 3
    return steps[at - 1]?.task !== step.task || steps[at + 1]?.task !== step.task ? 4 : 5
  }
  const order = blocks
    .map(({ step, lines }, at) => ({ step, lines: lines.length, weight: weight(step, at) }))
    .sort((a, b) => a.weight - b.weight || a.step.number - b.step.number)
  const shown = new Set<ReportedStep>()
  let lines = 0
  for (const one of order) {
    if (lines + one.lines > SCHEDULE_LINES) break
    lines += one.lines
    shown.add(one.step)
  }
  return shown
}

/** Formats a step with at most two lines for the statement and one for its result. */
function shortLines(step: ReportedStep, column: number): string[] {
  const statement = wrapText(oneLine(step.shortSql), column)
  const lines =
    statement.length < STEP_LINES
      ? statement
      : [statement[0] as string, cut(statement.slice(1).join(' '), column)]
  const rest = waitAndAnswer(step).trim()
  if (rest === '') return lines
  const last = `${lines.at(-1)} ${oneLine(rest)}`
  return last.length <= column ? [...lines.slice(0, -1), last] : [...lines, cut(oneLine(rest), column)]
}

function describe(step: ReportedStep): string {
  return oneLine(`${step.sql}${waitAndAnswer(step)}`)
}

function waitAndAnswer(step: ReportedStep): string {
  const waited = waitText(step)
  const answer = answerText(step)
  return `${waited === undefined ? '' : ` [${waited}]`}${answer === undefined ? '' : ` -> ${answer}`}`
}

function wrapText(text: string, width: number): string[] {
  const lines: string[] = []
  let line = ''
  for (const word of text.split(' ').flatMap((w) => w.match(new RegExp(`.{1,${width}}`, 'g')) ?? [])) {
    if (line !== '' && line.length + 1 + word.length > width) {
      lines.push(line)
      line = word
    } else line = line === '' ? word : `${line} ${word}`
  }
  return [...lines, line]
}
