/** The wording that the terminal report and the HTML report share. */

import { relative } from 'node:path'
import { oneLine, plural } from 'holdfast/internal'
import type { Step } from '../scheduler/task.ts'
import { remedyText } from './remedy-result.ts'
import type { RaceFinding, RaceReport } from './report.ts'
import { placeText, type SourceLocation } from './source-location.ts'
import { valueText } from './value-text.ts'

/** Returns `file:line`, with a path relative to the working directory if the file is inside it. */
export function locationText(location: SourceLocation): string {
  const path = relative(process.cwd(), location.file)
  return placeText(path.startsWith('..') ? location : { ...location, file: path })
}

/** Returns the source lines of the steps that cause the race, each with its step numbers. */
export function racingLines({
  steps,
  responsible,
}: RaceFinding): { location: SourceLocation; steps: string }[] {
  const lines = new Map<string, { location: SourceLocation; numbers: number[] }>()
  for (const { number, location } of steps) {
    if (location === undefined || !responsible.includes(number)) continue
    const key = locationText(location)
    lines.set(key, { location, numbers: [...(lines.get(key)?.numbers ?? []), number] })
  }
  return [...lines.values()].map(({ location, numbers }) => ({
    location,
    steps: `${numbers.length > 1 ? 'steps' : 'step'} ${numbers.join(', ')}`,
  }))
}

/** Describes the step after which the task was interrupted. Returns undefined if that step is unknown. */
export function decisionText({ decision, steps }: RaceFinding): string | undefined {
  const step = steps.find(({ number }) => number === decision)
  if (step === undefined) return undefined
  const others = [
    ...new Set(steps.flatMap(({ task, number }) => (number > step.number && task !== step.task ? task : []))),
  ]
  const isRead = step.reads.length > 0 && step.writes.length === 0
  return oneLine(
    isRead
      ? `${step.task} acts on the data it read at step ${step.number}, but ${others.join(', ')} ran in between`
      : `${others.join(', ')} ran after step ${step.number} of ${step.task}`,
  )
}

/** Returns one line per remedy. Remedies that were not tried appear only with `full`. */
export function remedyTexts({ remedies }: RaceFinding, full: boolean): string[] {
  const shown = full ? remedies : remedies.filter(({ result }) => result !== 'not tried')
  const widest = Math.max(0, ...shown.map(({ remedy }) => remedy.length))
  return shown.map((tried) => `${tried.remedy.padEnd(widest)}  ${oneLine(remedyText(tried))}`)
}

/** Formats the rows or the error of a step. Returns undefined if the step has neither. */
export function answerText(step: Step): string | undefined {
  if (step.error !== undefined) return `ERROR ${step.error}`
  const rows = step.result?.rows ?? []
  return rows.length > 0 ? rows.map(valueText).join(', ') : undefined
}

/** Returns a text like `waits for bob until step 7`, or undefined if the step did not wait. */
export function waitText(step: Step): string | undefined {
  if (step.waitedFor === undefined) return undefined
  const until = step.wokenAfter === undefined ? '' : ` until step ${step.wokenAfter}`
  return `waits for ${step.waitedFor.join(', ') || 'a lock'}${until}`
}

/** One outcome for display. Rows are omitted if they are the same in every outcome. */
interface OutcomeText {
  /** Either the text `this schedule` or a serial order such as `alice, then bob`. */
  readonly title: string
  readonly rows: readonly string[]
  /** Lines like `bob returned 20`. */
  readonly values: readonly string[]
  /** Lines like `bob failed (…)`. */
  readonly errors: readonly string[]
}

/** Returns the outcome of the finding, followed by the outcomes of the serial orders. */
export function outcomeTexts({ tasks }: RaceReport, finding: RaceFinding): OutcomeText[] {
  const all = [
    { title: 'this schedule', outcome: finding.outcome },
    ...finding.serial.map(({ order, outcome }) => ({ title: order.join(', then '), outcome })),
  ]
  const counts = all.map(({ outcome }) => countOf(outcome.rows.split('\n').filter((row) => row !== '')))
  const differs = (row: string): boolean => counts.some((count) => count.get(row) !== counts[0]?.get(row))
  return all.map(({ title, outcome }, at) => ({
    title,
    rows: [...(counts[at] ?? [])]
      .filter(([row]) => differs(row))
      .map(([row, count]) => (count === 1 ? row : `${count} × ${row}`)),
    values: outcome.values.flatMap((value, index) =>
      value === undefined || value === 'undefined' ? [] : [`${tasks[index]} returned ${value.slice(0, 80)}`],
    ),
    errors: outcome.errors.flatMap((error, index) =>
      error === undefined ? [] : [`${tasks[index]} failed (${oneLine(error)})`],
    ),
  }))
}

/** Counts the occurrences of each row, because a duplicate row is a difference too. */
function countOf(rows: readonly string[]): Map<string, number> {
  const counts = new Map<string, number>()
  for (const row of rows) counts.set(row, (counts.get(row) ?? 0) + 1)
  return counts
}

/** Returns the warnings that matter even if no race was found. */
export function noteTexts({
  failing,
  untested,
  refused,
  notes = [],
  coverage,
  finding,
}: RaceReport): string[] {
  return [
    ...failing.map(
      ({ task, error }) =>
        `${task} fails in every serial order (${error}), so its code after the failure was not explored`,
    ),
    ...untested,
    ...notes,
    ...(finding === undefined ? refused : []).map(
      ({ task, error }) =>
        `${task} was refused in some schedules, but never in a serial order (${error}); the data is consistent, ` +
        'but the caller gets an error unless the task retries',
    ),
    ...(coverage.unrepeated === 0
      ? []
      : [`${plural(coverage.unrepeated, 'schedule')} had a wrong outcome that could not be reproduced`]),
  ].map(oneLine)
}

/** Summarizes each task's work in a serial order, so that the user can check that the intended code ran. */
export function activityTexts({ activity }: RaceReport): string[] {
  return activity.map(({ task, returned = 'nothing', error, rowsWritten }) => {
    const end = error === undefined ? `returned ${returned.slice(0, 80)}` : `failed (${error})`
    return oneLine(`${task} wrote ${plural(rowsWritten, 'row')} and ${end}`)
  })
}

export function preemptionsText(count: number): string {
  return plural(count, 'preemption')
}

export function coverageText({ coverage }: RaceReport): string {
  const { schedules, outcomes, estimatedSpace, seconds } = coverage
  return (
    `${schedules} runs (including each serial order twice), ${plural(outcomes, 'outcome')}, ` +
    `an estimated ${plural(estimatedSpace, 'schedule')} in all, ${seconds.toFixed(2)} s; ${extentText(coverage)}`
  )
}

function extentText(coverage: RaceReport['coverage']): string {
  if (coverage.replayed) return 'a replay, so no other schedule was run'
  if (coverage.exhaustive) return 'every schedule was run'
  if (coverage.upToEquivalence)
    return 'every schedule was run, or one that differs only by the order of statements that are independent in the database'
  return `every schedule with at most ${preemptionsText(coverage.preemptionBound)} was run, and random ones${missed(coverage)}`
}

/**
 * Describes the probability that the random schedules missed a race. Omits upper bounds of 0.5 or more,
 * because they are too high to be useful.
 */
function missed({ priorities, prioritySteps }: RaceReport['coverage']): string {
  const bounds = priorities
    .filter(({ missedAtMost }) => missedAtMost < 0.5)
    .map(({ depth, missedAtMost }) => `${missedAtMost.toPrecision(2)} at depth ${depth}`)
  return bounds.length === 0
    ? ''
    : `; among runs of ${prioritySteps} steps, the chance of missing a race is at most ${bounds.join(' and ')}`
}
