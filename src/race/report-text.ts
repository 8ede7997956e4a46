/** What a report says in words, for a terminal and for a page. */
import { oneLine } from '../core/printable.ts'
import { remedyText } from './remedy/remedy.ts'
import type { RaceFinding, RaceReport } from './report.ts'
import type { Step } from './task.ts'
import { valueText } from './value-text.ts'

/** The statement in one line, with its values in it and what went out with it around it. */
export function statementText(step: Step): string {
  const text = step.text.replace(/\$(\d+)/g, (all, n) =>
    Number(n) <= step.values.length ? valueText(step.values[Number(n) - 1]) : all,
  )
  return oneLine([step.with?.before, text, step.with?.after].filter((part) => part !== undefined).join('; '))
}

/** Long lists of columns, as an ORM writes them, as `…`. */
export function shortStatement(text: string): string {
  return text
    .replace(/\bselect\s+(distinct\s+)?([\s\S]*?)\s+from\b/gi, (all, distinct = '', columns: string) =>
      columns.length > LIST_MAX ? `select ${distinct}… from` : all,
    )
    .replace(
      /\b(insert\s+into\s+\S+?)\s*\(([^)]*)\)\s*values\s*[\s\S]*$/i,
      (all, insert: string, columns: string) => (columns.length > LIST_MAX ? `${insert} (…)` : all),
    )
    .replace(/\breturning\s+([\s\S]*)$/i, (all, columns: string) =>
      columns.length > LIST_MAX ? 'returning …' : all,
    )
}

/** Longer lists of columns say more about the ORM than about the race. */
const LIST_MAX = 60

/** On which read the decision rests; undefined if that is not known. */
export function decisionText({ decision, steps }: RaceFinding): string | undefined {
  const step = steps.find(({ number }) => number === decision)
  if (step === undefined) return undefined
  const others = [
    ...new Set(steps.flatMap(({ task, number }) => (number > step.number && task !== step.task ? task : []))),
  ]
  const isRead = /^\s*(select|with)\b/i.test(step.text)
  return oneLine(
    isRead
      ? `${step.task} decides on what it read at step ${step.number}, and ${others.join(', ')} came in between`
      : `${others.join(', ')} came in after step ${step.number} of ${step.task}`,
  )
}

/** The results of the remedies. Remedies that were not tried are left out unless everything is shown. */
export function remedyTexts({ remedies }: RaceFinding, full: boolean): string[] {
  const shown = full ? remedies : remedies.filter(({ result }) => result !== 'not tried')
  const widest = Math.max(0, ...shown.map(({ remedy }) => remedy.length))
  return shown.map((tried) => `${tried.remedy.padEnd(widest)}  ${oneLine(remedyText(tried))}`)
}

/** What the database answered: rows, or an error; undefined where it says nothing of interest. */
export function answerText(step: Step): string | undefined {
  if (step.error !== undefined) return `ERROR ${step.error}`
  const rows = step.result?.rows ?? []
  return rows.length > 0 ? rows.map(valueText).join(', ') : undefined
}

/** `waits for bob until step 7`; undefined where it did not wait. */
export function waitText(step: Step): string | undefined {
  if (step.waitedFor === undefined) return undefined
  const until = step.wokenAfter === undefined ? '' : ` until step ${step.wokenAfter}`
  return `waits for ${step.waitedFor.join(', ') || 'a lock'}${until}`
}

/** One outcome, told by what the others do not share. */
export interface OutcomeText {
  /** `this schedule`, or the serial order. */
  readonly title: string
  readonly rows: readonly string[]
  /** `bob returned 20`. */
  readonly values: readonly string[]
  /** `bob failed (…)`. */
  readonly errors: readonly string[]
}

/** The outcome that was found, then those of the serial orders. Rows that all of them have as often are left out. */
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

/** How often each row is there: two equal rows are not one. */
function countOf(rows: readonly string[]): Map<string, number> {
  const counts = new Map<string, number>()
  for (const row of rows) counts.set(row, (counts.get(row) ?? 0) + 1)
  return counts
}

/** What a reader has to know even if nothing was found. */
export function noteTexts({ failing, untested, refused, coverage, finding }: RaceReport): string[] {
  return [
    ...failing.map(
      ({ task, error }) =>
        `${task} fails in every serial order (${error}), so what it does after that was not explored`,
    ),
    ...untested,
    ...(finding === undefined ? refused : []).map(
      ({ task, error }) =>
        `${task} was refused in some schedules, which no serial order does (${error}); its data is consistent, but its caller gets an error unless the task runs again`,
    ),
    ...(coverage.unrepeated === 0
      ? []
      : [`${counted(coverage.unrepeated, 'schedule')} ended otherwise, but not when repeated`]),
  ].map(oneLine)
}

/** What the tasks did in a serial order, so that a reader sees whether it is what was meant. */
export function activityTexts({ activity }: RaceReport): string[] {
  return activity.map(({ task, returned = 'nothing', error, rowsWritten }) => {
    const end = error === undefined ? `returned ${returned.slice(0, 80)}` : `failed (${error})`
    return oneLine(`${task} wrote ${counted(rowsWritten, 'row')} and ${end}`)
  })
}

export function preemptionsText(count: number): string {
  return counted(count, 'preemption')
}

function counted(count: number, what: string): string {
  return `${count} ${what}${count === 1 ? '' : 's'}`
}

export function coverageText({ coverage: c }: RaceReport): string {
  const extent = c.replayed
    ? 'a replay, so no other schedule was run'
    : c.exhaustive
      ? 'every schedule was run'
      : c.upToEquivalence
        ? 'every schedule was run, or one that differs only by the order of statements that are independent in the database'
        : `every schedule with at most ${preemptionsText(c.preemptionBound)} was run, and random ones${missed(c)}`
  return `${c.schedules} runs (serial orders twice included), ${counted(c.outcomes, 'outcome')}, an estimated ${counted(c.estimatedSpace, 'schedule')} in all, ${c.seconds.toFixed(2)} s; ${extent}`
}

/** What random priorities say of the rest; nothing where the bound is so weak that it says nothing. */
function missed({ priorities, prioritySteps }: RaceReport['coverage']): string {
  const said = priorities
    .filter(({ missedAtMost }) => missedAtMost < 0.5)
    .map(({ depth, missedAtMost }) => `depth ${depth} with probability ${missedAtMost.toPrecision(2)}`)
  return said.length === 0
    ? ''
    : `; among runs of ${prioritySteps} steps they miss a race of ${said.join(', of ')} at most`
}
