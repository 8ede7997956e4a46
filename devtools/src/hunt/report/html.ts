/**
 * Renders the results of a hunt as one self-contained HTML page, with the colors and fonts of Holdfast's studio. Pure.
 */
import { plural, shellWord } from 'holdfast/internal'
import { cut, escapeText as escaped } from '../../race/report/escape-text.ts'
import { placeText } from '../../race/report/source-location.ts'
import { type Entry, fails, type Standing } from '../search/findings/entries.ts'
import { type HuntFinding, summaryOf } from '../search/findings/finding.ts'
import {
  acceptedGapsOf,
  acceptGapsCommand,
  allowTexts,
  countTexts,
  coverageTexts,
  entriesIn,
  explanationOf,
  type HuntReport,
  isComplete,
  leftOutTexts,
  openGapsOf,
  otherRouteTexts,
  outsideWriteTexts,
  type PairGroup,
  pairText,
  reasonsOf,
  remarksOf,
  SHARES_A_CONFLICT,
  sharingRoutesOf,
  unconfirmedRoutesOf,
  unfinishedTexts,
  unsearchedOf,
  verdictOf,
} from './report.ts'

const TONES: Readonly<Record<Standing, string>> = {
  race: 'bad',
  'half done': 'bad',
  accepted: 'plain',
  note: 'warn',
}

export function huntHtml(report: HuntReport): string {
  const entries = entriesIn(report)
  const all = [...entries.filter(fails), ...entries.filter((entry) => !fails(entry))]
  const tone = all.some(fails) ? 'bad' : isComplete(report) ? 'good' : 'warn'
  const problems = report.problems.map((text) => ({ text, pairs: [] }))
  const gaps = openGapsOf(report).map((gap) => ({
    text: pairText(gap),
    pairs: [gap.reason, `Remedy: ${gap.remedy}`],
  }))
  const [allowSentence, allowCommand = ''] = allowTexts(report)
  const allow = allowSentence === undefined ? [] : [{ text: allowSentence, pairs: [allowCommand] }]
  const left = report.unfinished?.length
    ? [{ text: 'left to search, by route', pairs: unfinishedTexts(report) }]
    : []
  const routes = sharingRoutesOf(report)
  const sharing = routes.length === 0 ? [] : [{ text: SHARES_A_CONFLICT, pairs: routes }]
  const calls = [...coverageTexts(report), ...outsideWriteTexts(report)]
  return `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>${escaped(verdictOf(report))} · holdfast hunt</title>
<style>${STYLE}</style>
<header><small>holdfast hunt</small><h1 class="${tone}">${escaped(verdictOf(report))}</h1>
<p class="muted">${[countTexts(report).join(' · '), ...leftOutTexts(report)].map(escaped).join('<br>')}</p></header>
${all.length < 2 ? '' : `<nav class="panel">${all.map(link).join('\n')}</nav>`}
${all.map((entry, at) => card(entry, at, report)).join('\n')}
${groups('Gaps', gaps)}${gaps.length === 0 ? '' : `<p>To accept these gaps, run <code>${escaped(acceptGapsCommand(report))}</code>.</p>`}
${groups('Accepted gaps', acceptedGapsOf(report))}${groups('No verdict', [...problems, ...reasonsOf(report), ...allow])}${groups('Other notes', remarksOf(report))}
${groups('Calls', [{ text: `${report.requests} recorded`, pairs: calls }])}${groups('Not searched', [...left, ...unsearchedOf(report), ...sharing])}
</html>
`
}

/**
 * Returns the label of one entry of the report. Entries that fail the build come first, and are numbered.
 * @param at the index of the entry
 */
function badge(entry: Entry, at: number): string {
  const text = fails(entry) ? `${at + 1}. ${entry.finding.rank}` : entry.standing
  return `<span class="badge ${TONES[entry.standing]}">${text}</span>`
}

function link(entry: Entry, at: number): string {
  const { finding } = entry
  return (
    `<a href="#${finding.id}">${badge(entry, at)}<b>${escaped(pairText(finding))}</b>` +
    `<span class="muted">${escaped(cut(summaryOf(finding), 120))}</span></a>`
  )
}

function card(entry: Entry, at: number, { accepted, acceptedFile }: HuntReport): string {
  const { finding } = entry
  const { id, pair, bodies, headline, difference, changes, remedy, alike = [] } = finding
  const all = [finding, ...alike]
  const code = (text: string): string => `<code>${escaped(text)}</code>`
  const isCrash = finding.anomaly === 'half done'
  const lanes = isCrash ? { kept: 'before the crash', lost: 'after the crash' } : { A: pair[0], B: pair[1] }
  const heads = Object.entries(lanes).map(
    ([lane, text], side) =>
      `<li class="head ${lane}"><b>${lane}</b> ${escaped(text)}${bodies[side] ? `<pre>${escaped(bodies[side])}</pre>` : ''}</li>`,
  )
  const facts = [
    ['Differences', changes.length > 1 && !isCrash ? changes.map(escaped).join('<br>') : ''],
    ['Also in', otherRouteTexts(finding).map(escaped).join('<br>')],
    [
      'Same code',
      unconfirmedRoutesOf(finding)
        .map((route) => `${escaped(route)} (not confirmed)`)
        .join('<br>'),
    ],
    ['Accepted', escaped(accepted.get(id) ?? '')],
    ['Remedy', fails(entry) ? escaped(remedy) : ''],
    [
      'Repeat',
      all
        .flatMap(({ file }) => (file === undefined ? [] : code(`npx holdfast race ${shellWord(file)}`)))
        .join('<br>'),
    ],
    [
      'Accept',
      fails(entry)
        ? `Add ${code(all.map((one) => `"${one.id}": "your reason"`).join(', '))} to ${code(acceptedFile)}.`
        : '',
    ],
  ].flatMap(([name, html]) => (html === '' ? [] : `<dt>${name}</dt><dd>${html}</dd>`))
  return `<details class="panel" id="${id}"${fails(entry) ? ' open' : ''}>
<summary>${badge(entry, at)}<b>${escaped(pairText(finding))}</b></summary>
<div class="body"><h2>${escaped(headline ?? difference)}</h2>${headline === undefined ? '' : `<p>${escaped(difference)}</p>`}
<p class="muted">${explanationOf(finding)
    .map(escaped)
    .join(isCrash ? '<br>' : '. ')}</p>
<ol class="lanes">${heads.join('')}
${finding.steps.map(stepHtml).join('\n')}</ol>
<dl>${facts.join('')}</dl></div></details>`
}

function stepHtml(step: HuntFinding['steps'][number], at: number): string {
  const place = (kind: string): string => `class="${kind} ${step.request}" style="grid-row: ${at + 2}"`
  if ('folded' in step)
    return `<li ${place('folded')}>${step.request}: ${plural(step.folded, 'other statement')}</li>`
  const { request, action, sql, answer, location } = step
  return [
    `<li ${place('step')}><b>${request} ${escaped(action)}</b>`,
    location === undefined ? '' : `<code class="place">${escaped(placeText(location))}</code>`,
    location?.source ? `<pre>${escaped(location.source)}</pre>` : '',
    `<code>${escaped(cut(sql, 400))}</code>`,
    answer === undefined ? '' : `<code class="muted">→ ${escaped(cut(answer, 200))}</code>`,
    '</li>',
  ].join('')
}

function groups(title: string, all: readonly PairGroup[]): string {
  if (all.length === 0) return ''
  const items = all.map(
    ({ text, pairs }) =>
      `<div class="body"><b>${escaped(text)}</b><p class="muted">${pairs.map(escaped).join('<br>')}</p></div>`,
  )
  return `<h2>${title}</h2><section class="panel">${items.join('\n')}</section>\n`
}

const STYLE = `
:root {
  color-scheme: light dark;
  --page: light-dark(#fbfbfc, #111216); --surface: light-dark(#fff, #17181d); --hover: light-dark(#f6f6f9, #1d1f26);
  --line: light-dark(#e6e6eb, #272930); --text: light-dark(#1b1c22, #e7e8ec); --muted: light-dark(#646773, #989ca9);
  --accent: light-dark(#484fc9, #9ba2ff);
}
* { box-sizing: border-box; margin: 0 }
body { max-width: 1120px; margin: 0 auto; padding: 32px 16px; display: grid; gap: 16px; grid-template-columns: minmax(0, 1fr);
  background: var(--page); color: var(--text); font: 13px / 20px Inter, system-ui, sans-serif; overflow-wrap: anywhere }
h1 { font-size: 20px; line-height: 28px; letter-spacing: -0.015em; color: var(--tone) }
h1, h2, b { font-weight: 600 }
h2 { font-size: 15px; line-height: 22px }
code, pre { font: 12px / 20px ui-monospace, "SF Mono", Menlo, Consolas, monospace; white-space: pre-wrap }
small, dt, .muted, .folded { color: var(--muted); font-size: inherit }
code.muted { font-size: 12px }
:focus-visible { outline: 2px solid var(--accent); outline-offset: 1px }
.bad { --tone: light-dark(#bd2c35, #ff8a8d) } .good { --tone: light-dark(#18754a, #5fcf98) }
.warn { --tone: light-dark(#985a00, #eab557) } .plain { --tone: var(--muted) }
.badge { display: inline-block; min-width: 120px; margin-right: 10px; padding: 0 8px; border-radius: 10px; text-align: center;
  font-size: 12px; font-weight: 500; color: var(--tone); background: color-mix(in srgb, var(--tone) 12%, transparent) }
.panel { border: 1px solid var(--line); border-radius: 8px; background: var(--surface); overflow: hidden }
.panel > * + *, details > .body { border-top: 1px solid var(--line) }
nav a, summary { display: block; padding: 10px 16px; color: inherit; text-decoration: none; cursor: pointer }
nav a:hover, summary:hover { background: var(--hover) }
nav .muted { display: block; margin-left: 130px }
summary::after { content: "show"; float: right; color: var(--accent) }
[open] > summary::after { content: "hide" }
.body { padding: 16px }
.lanes { display: grid; grid-template-columns: repeat(2, minmax(0, 1fr)); gap: 6px 16px; margin: 16px 0; padding: 0;
  list-style: none }
.A, .kept { grid-column: 1; --tone: var(--accent) } .B, .lost { grid-column: 2; --tone: light-dark(#0b7285, #5cc8d9) }
.head { padding-bottom: 4px; border-bottom: 2px solid var(--tone) }
.head pre { max-height: 120px; overflow: auto; color: var(--muted) }
.head b, .step b { color: var(--tone) }
.step { display: grid; gap: 2px; padding: 8px 12px; border: 1px solid var(--line); border-left: 3px solid var(--tone);
  border-radius: 6px }
.step pre { margin: 2px 0; padding: 4px 8px; border-radius: 4px; background: var(--hover) }
.place { font-weight: 600 }
.folded { padding: 0 12px; border-left: 3px dotted var(--line) }
dl { display: grid; grid-template-columns: 90px minmax(0, 1fr); gap: 6px 12px }
@media (max-width: 640px) { .lanes { display: flex; flex-direction: column } .lanes .B:not(.head) { margin-left: 24px } }
`
