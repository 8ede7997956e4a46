import {
  checkArguments,
  type EntriesOf,
  isList,
  isObject,
  oneLine,
  resolveOptions,
  text,
} from 'holdfast/internal'
import * as v from 'valibot'
import { changeText, headline } from './difference-text.ts'
import { escapeText } from './escape-text.ts'
import { remedyText } from './remedy-result.ts'
import type { RaceFinding, RaceReport, ReportedStep } from './report.ts'
import { isReport } from './report.ts'
import {
  answerText,
  coverageText,
  decisionText,
  locationText,
  noteTexts,
  outcomeTexts,
  preemptionsText,
  waitText,
} from './report-text.ts'

export interface RaceHtmlOptions {
  /** The title of the page, such as the name of the race file. */
  readonly title: string
}

const RaceHtmlOptionsSchema = v.object({ title: text } satisfies EntriesOf<RaceHtmlOptions>)

const VERDICTS = {
  found: {
    word: 'race found',
    meaning: 'At least one interleaving has an outcome that no serial order produces.',
    colour: '#b91c1c',
  },
  clean: {
    word: 'no race found',
    meaning: 'Every tested interleaving has the outcome of a serial order.',
    colour: '#15803d',
  },
  untested: {
    word: 'no verdict',
    meaning: 'No race was found, but the test was incomplete. See the notes below.',
    colour: '#a16207',
  },
}

/**
 * Renders reports as one self-contained HTML page. Each finding has a summary, the schedule with one column
 * per task, and a comparison with the serial orders. The steps that cause the race are highlighted.
 * @example
 * ```ts
 * await writeFile('races.html', raceHtml([await explore(race)], { title: 'withdrawals' }))
 * ```
 */
export function raceHtml(reports: readonly RaceReport[], options: RaceHtmlOptions): string {
  checkArguments('raceHtml', isList('reports', reports), isObject('options', options))
  const { title } = resolveOptions('raceHtml', RaceHtmlOptionsSchema, options)
  checkArguments('raceHtml', ...reports.map(isReport))
  const found = reports.filter(({ finding }) => finding !== undefined)
  const withoutFinding = reports.every(({ ok }) => ok) ? VERDICTS.clean : VERDICTS.untested
  const { word, meaning, colour } = found.length > 0 ? VERDICTS.found : withoutFinding
  const facts = Object.entries({
    races: reports.length,
    found: found.length,
    schedules: reports.reduce((n, { coverage }) => n + coverage.schedules, 0).toLocaleString('en'),
    time: `${reports.reduce((n, { coverage }) => n + coverage.seconds, 0).toFixed(2)} s`,
  }).map(([name, value]) => `<div><dt>${name}</dt><dd>${value}</dd></div>`)
  return `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>${word}: ${escapeText(title)}</title>
<style>:root { --verdict: ${colour} }${STYLE}</style>
<h1>${escapeText(title)}</h1>
<div class="verdict"><b>${word}</b><div>${meaning}</div>
<dl>${facts.join('')}</dl></div>
${contents(reports)}${reports.map(section).join('\n')}
</html>
`
}

/** Renders a table of contents if there are several races. */
function contents(reports: readonly RaceReport[]): string {
  if (reports.length < 2) return ''
  const rows = reports.map(({ name, finding, tasks, ok }, at) => {
    const text = finding === undefined ? (ok ? 'no race found' : 'no verdict') : headline(finding, tasks)
    return `<li${finding === undefined ? '' : ' class="bad"'}><a href="#race-${at + 1}">${escapeText(name)}</a>: ${escapeText(text)}</li>`
  })
  return `<ol class="races">${rows.join('')}</ol>\n`
}

function section(report: RaceReport, at: number): string {
  const { finding, name, others } = report
  const begin = `<section id="race-${at + 1}"><h2>${escapeText(name)}`
  if (finding === undefined)
    return `${begin}: ${report.ok ? 'no race found' : 'no verdict'}</h2>${notes(report)}<p>${escapeText(coverageText(report))}</p></section>`
  return `${begin}: ${escapeText(finding.anomaly)}</h2>
${findingHtml(report, finding)}
${others
  .map(
    (other) => `<details><summary>Also found: ${escapeText(headline(other, report.tasks))}</summary>
${findingHtml(report, other)}</details>`,
  )
  .join('\n')}
${notes(report)}<p>${escapeText(coverageText(report))}.</p></section>`
}

function findingHtml(report: RaceReport, finding: RaceFinding): string {
  const { tasks } = report
  const decision = decisionText(finding)
  return `<p class="headline">${escapeText(headline(finding, tasks))}.</p>
${decision === undefined ? '' : `<p>${escapeText(decision)}.</p>\n`}${changes(finding)}
<div class="scroll"><table class="steps" style="--tasks: ${tasks.length}">
<tr><th></th>${tasks.map((task) => `<th>${escapeText(task)}</th>`).join('')}</tr>
${lanes(tasks, finding)}</table></div>
${deadlock(finding)}<p><b>Remedy:</b> ${escapeText(finding.remedy)}.</p>
${remedies(finding)}<div class="scroll">${outcomes(report, finding)}</div>
<p>Replay: <code>--replay ${finding.schedule}</code> (${preemptionsText(finding.preemptions)}).</p>`
}

/**
 * Lists how the result differs from the closest serial order. The list is omitted if there is only one
 * difference, because the headline already shows it.
 */
function changes({ difference }: RaceFinding): string {
  if (difference === undefined || difference.changes.length < 2) return ''
  const items = difference.changes.map((change) => `<li>${escapeText(changeText(change))}</li>`)
  return `<p>Compared with ${escapeText(difference.order.join(', then '))}:</p><ul>${items.join('')}</ul>\n`
}

function notes(report: RaceReport): string {
  return noteTexts(report)
    .map((text) => `<p><b>Note:</b> ${escapeText(text)}.</p>\n`)
    .join('')
}

/** Renders one table row per step. The cell of a blocked step spans the rows during which it waits. */
function lanes(tasks: readonly string[], finding: RaceFinding): string {
  const { steps } = finding
  const coveredUntil = new Map<string, number>()
  return steps
    .map((step) => {
      const cells = tasks.map((task) => {
        if (task !== step.task) return step.number <= (coveredUntil.get(task) ?? 0) ? '' : '<td></td>'
        const until = waitEnd(step, steps)
        if (until > step.number) coveredUntil.set(task, until)
        return cellOf(step, until - step.number + 1, finding)
      })
      return `<tr><th>${step.number}</th>${cells.join('')}</tr>`
    })
    .join('\n')
}

function waitEnd(step: ReportedStep, steps: readonly ReportedStep[]): number {
  if (step.waitedFor === undefined) return step.number
  const next = steps.find((other) => other.task === step.task && other.number > step.number)
  return Math.min(
    step.wokenAfter ?? steps.length,
    (next?.number ?? Number.POSITIVE_INFINITY) - 1,
    steps.length,
  )
}

function cellOf(step: ReportedStep, rows: number, { responsible: marked, decision }: RaceFinding): string {
  const responsible = marked.includes(step.number) || step.number === decision
  const overtaken = step.number === decision ? marked.find((number) => number > step.number) : undefined
  const kinds = [
    'step',
    ...(responsible ? ['responsible'] : []),
    ...(step.waitedFor === undefined ? [] : ['waits']),
    ...(step.error === undefined ? [] : ['failed']),
  ]
  const wait = waitText(step)
  const answer = answerText(step)
  const lines = [
    `<code>${escapeText(oneLine(step.sql))}</code>`,
    ...(responsible && step.location !== undefined
      ? [`<span class="place">${escapeText(locationText(step.location))}</span>`]
      : []),
    ...(wait === undefined ? [] : [`<span class="wait">${escapeText(wait)}</span>`]),
    ...(answer === undefined ? [] : [`<span class="answer">${escapeText(answer)}</span>`]),
    ...(overtaken === undefined
      ? []
      : [
          `<span class="decision">the task relies on this result, but step ${overtaken} runs before it acts \u2192</span>`,
        ]),
  ]
  return `<td class="${kinds.join(' ')}"${rows > 1 ? ` rowspan="${rows}"` : ''}>${lines.join('')}</td>`
}

function deadlock({ deadlock }: RaceFinding): string {
  if (deadlock === undefined) return ''
  const edges = deadlock.map(
    ({ task, waitsFor, statement }) =>
      `<li>${escapeText(task)} waits for ${escapeText(waitsFor.join(', '))}: <code>${escapeText(oneLine(statement))}</code></li>`,
  )
  return `<ul>${edges.join('')}</ul>`
}

function remedies({ remedies }: RaceFinding): string {
  if (remedies.length === 0) return ''
  const rows = remedies.map(
    (tried) =>
      `<tr class="${MARKS[tried.result]}"><th>${tried.remedy}</th><td>${escapeText(remedyText(tried))}</td></tr>`,
  )
  return `<div class="scroll"><table class="remedies">${rows.join('')}</table></div>\n`
}

const MARKS = { removes: 'good', 'does not remove': 'bad', 'not tried': 'open' } as const

/** Renders the outcomes of this schedule and of the serial orders. Empty columns are omitted. */
function outcomes(report: RaceReport, finding: RaceFinding): string {
  const texts = outcomeTexts(report, finding)
  const columns = (
    [
      ['rows that differ', 'rows'],
      ['returned', 'values'],
      ['failed', 'errors'],
    ] as const
  ).filter(([, part]) => part === 'rows' || texts.some((text) => text[part].length > 0))
  const rows = texts.map((text, at) => {
    const cells = columns.map(
      ([title, part]) =>
        `<td data-title="${title}"${part === 'rows' ? ' class="data"' : ''}>${text[part].map(escapeText).join('<br>') || 'none'}</td>`,
    )
    return `<tr${at === 0 ? ' class="found"' : ''}><th>${escapeText(text.title)}</th>${cells.join('')}</tr>`
  })
  const head = columns.map(([title]) => `<th>${title}</th>`).join('')
  return `<table class="outcomes"><tr><th></th>${head}</tr>\n${rows.join('\n')}</table>`
}

const STYLE = `
body { font: 16px/1.5 system-ui, sans-serif; margin: 0 auto; padding: 1rem; max-width: 70rem; color: #111827; background: #fff }
h1 { font-size: 1.3rem; overflow-wrap: anywhere; margin: 0 0 .5rem }
.verdict { border-left: .5rem solid var(--verdict); padding: .5rem 1rem; background: #f9fafb; margin-bottom: 1rem }
.verdict b { color: var(--verdict); font-size: 1.3rem }
dl { display: flex; flex-wrap: wrap; gap: .5rem 2rem; margin: .5rem 0 0 }
dt { color: #6b7280; font-size: .85rem } dd { margin: 0; font-weight: 600 }
section { border-top: 1px solid #e5e7eb; padding: 1rem 0 }
h2 { font-size: 1.1rem; margin: 0 0 .25rem }
p { margin: .25rem 0 .75rem; overflow-wrap: anywhere; max-width: 60rem }
.scroll { overflow-x: auto }
table { border-collapse: collapse; font-size: .9rem }
th, td { text-align: left; padding: .2rem .9rem .2rem 0; border-bottom: 1px solid #f3f4f6; vertical-align: top }
th { color: #6b7280; font-weight: 500 }
code, .data { font: .85rem/1.4 ui-monospace, monospace; overflow-wrap: anywhere }
.steps { width: 100%; table-layout: fixed; border-collapse: separate; border-spacing: .5rem .15rem; margin: 0 -.5rem }
.steps th:first-child { width: 1.5rem; text-align: right }
.steps th, .steps td { border: 0; padding: .2rem .5rem }
.step { background: #f3f4f6; border-radius: .35rem; border-left: .3rem solid #d1d5db !important }
.step span { display: block; font-size: .85rem }
.answer { color: #1d4ed8; overflow-wrap: anywhere }
.place { color: #4b5563; overflow-wrap: anywhere }
.wait { color: #a16207 }
.decision { color: #b91c1c }
.headline { font-size: 1.15rem; font-weight: 600 }
.races .bad a { color: #b91c1c }
details { margin: 1rem 0 } summary { cursor: pointer }
.waits { background: repeating-linear-gradient(-45deg, #fef9c3 0 8px, #fefce8 8px 16px); border-left-color: #eab308 !important }
.responsible { border-left-color: #b91c1c !important; background: #fef2f2 }
.responsible.waits { background: repeating-linear-gradient(-45deg, #fef9c3 0 8px, #fef2f2 8px 16px) }
.failed .answer { color: #b91c1c; font-weight: 600 }
.outcomes .data { min-width: 18rem }
.outcomes th:first-child { white-space: nowrap; padding-right: 1.5rem }
.remedies { margin-bottom: 1rem }
.remedies th { white-space: nowrap; padding-right: 1.5rem }
.remedies .good th { color: #15803d } .remedies .bad th { color: #b91c1c } .remedies .open { color: #6b7280 }
.found th, .found td { background: #fef2f2; color: #b91c1c }
@media (max-width: 40rem) {
  .steps { min-width: calc(var(--tasks) * 10.5rem) }
  .outcomes, .outcomes tbody, .outcomes tr, .outcomes th, .outcomes td { display: block }
  .outcomes td::before { content: attr(data-title) ": " }
  .outcomes tr:first-child { display: none }
  .outcomes .data { min-width: 0 }
}`
