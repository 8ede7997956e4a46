/** Formats the results of a hunt for a terminal. Paths and commands are never broken across lines. Pure. */

import { oneLine, plural, shellWord } from 'holdfast/internal'
import { cut } from '../../race/report/escape-text.ts'
import { placeText } from '../../race/report/source-location.ts'
import { ONE_PROCESS } from '../model.ts'
import { type HuntFinding, placeOf, summaryOf } from '../search/findings/finding.ts'
import { isNote } from '../search/findings/rank.ts'
import {
  acceptedGapsOf,
  acceptGapsCommand,
  allowTexts,
  conflictResultsOf,
  countTexts,
  explanationOf,
  failuresOf,
  findingsOf,
  type HuntReport,
  leftOutTexts,
  openGapsOf,
  otherRouteTexts,
  outsideWriteTexts,
  type PairGroup,
  pairText,
  reasonsOf,
  remarksOf,
  unconfirmedRoutesOf,
  unfinishedTexts,
  unsearchedOf,
  verdictOf,
} from './report.ts'

/** The maximum number of route pairs to list under one reason. */
const MAX_PAIRS = 3
/** How many unfinished or unconfirmed routes are listed. */
const MAX_ROUTES = 10

/** Returns the lines for each race in full, followed by a short form of each accepted finding and each harmless one. */
export function findingLines(report: HuntReport, width: number): string[] {
  const isRemembered = (finding: HuntFinding): boolean =>
    report.results.some((one) => one.isRemembered && one.findings.some(({ id }) => id === finding.id))
  const brief = (label: string, finding: HuntFinding, text: string): string[] => [
    ...fitted(`${label}  ${pairText(finding)}`, width),
    ...wrapped(text, width, '  '),
  ]
  const lesser = [
    ...findingsOf(report, 'accepted').flatMap((one) =>
      brief('ACCEPTED', one, report.accepted.get(one.id) ?? ''),
    ),
    ...findingsOf(report, 'note').flatMap((one) =>
      brief('NOTE', one, [summaryOf(one), placeOf(one) ?? []].flat().join(', at ')),
    ),
    ...remarksOf(report).flatMap((group) => groupLines('NOTE  ', group, width)),
  ]
  const failures = failuresOf(report)
  return [
    ...failures.flatMap((finding) => [
      ...fitted(`${titleOf(finding)}${isRemembered(finding) ? ' (remembered)' : ''}`, width),
      ...raceLines(finding, width),
      ...[...otherRouteLines(finding), ...unconfirmedRouteLines(finding)].flatMap((line) =>
        fitted(line, width),
      ),
      '',
    ]),
    ...lesser,
    ...(lesser.length > 0 ? [''] : []),
  ]
}

export function titleOf(finding: HuntFinding): string {
  return finding.anomaly === 'half done'
    ? `HALF DONE  ${oneLine(finding.pair[0])}`
    : `RACE  ${pairText(finding)}`
}

function otherRouteLines(finding: HuntFinding): string[] {
  const { otherRoutes, alike, cause } = finding
  if (otherRoutes.length === 0 && alike === undefined) return []
  // The text says "affects", because another route may be correct itself, and merely have its write overwritten.
  const what = alike === undefined ? 'cause affects' : `unhandled ${cause.unhandledError} is in`
  const where = otherRoutes.length > 0 ? plural(otherRoutes.length, 'more route') : 'other code of this route'
  return [`  the same ${what} ${where}:`, ...otherRouteTexts(finding).map((text) => `    ${text}`)]
}

function unconfirmedRouteLines(finding: HuntFinding): string[] {
  const routes = unconfirmedRoutesOf(finding)
  const rest = routes.length - MAX_ROUTES
  if (routes.length === 0) return []
  return [
    `  not confirmed in ${plural(routes.length, 'route')} with the same code:`,
    ...routes.slice(0, MAX_ROUTES).map((route) => `    ${oneLine(route)}`),
    ...(rest > 0 ? [`    and ${plural(rest, 'more route')}`] : []),
  ]
}

export function raceLines(finding: HuntFinding, width: number): string[] {
  const texts = [
    ...(finding.anomaly === 'half done' ? [] : [finding.headline ?? [], finding.difference].flat()),
    ...explanationOf(finding),
  ]
  return [
    ...texts.flatMap((text, at) =>
      wrapped(at === texts.length - 1 && finding.anomaly !== 'half done' ? `${text}:` : text, width, '  '),
    ),
    ...stepLines(finding, width),
    ...wrapped(finding.remedy, width, '  remedy: '),
    ...(finding.file === undefined ? [] : [`  repeat: npx holdfast race ${shellWord(finding.file)}`]),
  ]
}

const INDENT = ' '.repeat(7)

function stepLines({ steps }: HuntFinding, width: number): string[] {
  const printed = new Set<string>()
  const detail = (text: string): string => cut(INDENT + text, width)
  return steps.flatMap((step) => {
    if ('folded' in step) return `    ${step.request}  … ${plural(step.folded, 'other statement')}`
    const { request, action, sql, answer, location } = step
    const place = location === undefined ? '' : ` at ${placeText(location)}`
    const source = location?.source && !printed.has(place) ? [detail(`| ${oneLine(location.source)}`)] : []
    printed.add(place)
    const both = answer === undefined ? sql : `${sql} -> ${answer}`
    const [first = '', ...rest] = wrapped(sql, width - INDENT.length, '')
    const long = [
      first,
      ...(rest.length > 0 ? [`  ${rest.join(' ')}`] : []),
      ...(answer === undefined ? [] : [`-> ${answer}`]),
    ]
    const texts = INDENT.length + both.length <= width ? [both] : long
    return [...wrapped(action + place, width, `    ${request}  `), ...source, ...texts.map(detail)]
  })
}

/** Returns the reasons why conflicts were not searched, the verdict, and the number of routes per result. */
export function summaryLines(report: HuntReport, width: number): string[] {
  const { results, problems, acceptedFile, secondsNeeded } = report
  const [race] = failuresOf(report)
  const gaps = openGapsOf(report)
  const remembered = results.filter(({ isRemembered }) => isRemembered).length
  const [allowSentence, allowCommand] = allowTexts(report)
  const [recorded, ...counts] = countTexts(report)
  const fit = (line: string): string[] => fitted(line, width)
  return [
    ...unsearchedOf(report).flatMap((group) => groupLines('NOT SEARCHED: ', group, width)),
    ...unfinishedLines(report, width),
    ...reasonsOf(report).flatMap((group) => groupLines('NO VERDICT: ', group, width)),
    ...(allowSentence === undefined ? [] : [...wrapped(allowSentence, width, ''), `  ${allowCommand}`]),
    ...acceptedGapsOf(report).flatMap((group) => groupLines('ACCEPTED GAPS: ', group, width)),
    ...gaps.flatMap((gap) => [
      ...fit(`GAP  ${pairText(gap)}`),
      ...wrapped(gap.reason, width, '  '),
      ...wrapped(gap.remedy, width, '  remedy: '),
    ]),
    ...(gaps.length === 0
      ? []
      : [
          `The hunt is incomplete until you close or accept ${plural(gaps.length, 'gap')}:`,
          `  ${acceptGapsCommand(report)}`,
        ]),
    ...problems.flatMap((problem) => fit(`PROBLEM ${problem}`)),
    ...(race === undefined
      ? []
      : [
          ...fit(`To accept a finding, add its id and a reason to ${acceptedFile}:`),
          ...[race, ...(race.alike ?? [])].map(
            ({ id }, at, all) =>
              `  ${at === 0 ? '{' : ' '} "${id}": "…"${at === all.length - 1 ? ' }' : ','}`,
          ),
        ]),
    ...(remembered > 0
      ? [`${plural(remembered, 'result')} remembered from an earlier run; --fresh searches again.`]
      : []),
    ...(secondsNeeded === undefined
      ? []
      : wrapped(
          `The time ran out. --seconds ${secondsNeeded} would finish; or run the same command again to continue.`,
          width,
          '',
        )),
    ...(conflictResultsOf(report).some(
      ({ findings, remarks }) =>
        findings.some(({ rank }) => !isNote(rank)) && !remarks?.includes(ONE_PROCESS),
    )
      ? ['A and B ran in two processes, so locks in memory did not protect them.']
      : []),
    ...outsideWriteTexts(report).flatMap(fit),
    ...leftOutTexts(report).flatMap(fit),
    ...fit(`${verdictOf(report)}: ${recorded}`),
    ...counts.flatMap((text) => fit(`  ${text}`)),
  ]
}

function unfinishedLines(report: HuntReport, width: number): string[] {
  const texts = unfinishedTexts(report)
  const rest = texts.length - MAX_ROUTES
  if (texts.length === 0) return []
  return [
    'LEFT TO SEARCH, by route:',
    ...texts.slice(0, MAX_ROUTES).flatMap((text) => wrapped(text, width, '  ')),
    ...(rest > 0 ? [`  and ${plural(rest, 'more route')}`] : []),
  ]
}

function groupLines(label: string, { text, pairs }: PairGroup, width: number): string[] {
  const rest = pairs.length - MAX_PAIRS
  return [
    `${label}${cut(text, 6 * width)}`,
    ...pairs.slice(0, MAX_PAIRS).map((pair) => `  ${pair}`),
    ...(rest > 0 ? [`  and ${plural(rest, 'more pair')}`] : []),
  ].flatMap((line) => fitted(line, width))
}

/** Wraps a long line at spaces. Continuation lines are indented by four more columns than the first. */
function fitted(line: string, width: number): string[] {
  const indent = line.search(/\S/)
  const end = line.lastIndexOf(' ', width)
  if (line.length <= width || end < indent) return [line]
  return [line.slice(0, end), ...wrapped(line.slice(end + 1), width, ' '.repeat(indent + 4))]
}

/** Breaks text at spaces. The first line starts with `prefix`, and the others with as many spaces. */
export function wrapped(text: string, width: number, prefix: string): string[] {
  const lines: string[] = []
  for (const word of oneLine(text).split(' ')) {
    const last = lines.at(-1)
    if (last !== undefined && prefix.length + last.length + 1 + word.length <= width)
      lines.splice(-1, 1, `${last} ${word}`)
    else lines.push(word)
  }
  return lines.map((line, at) => (at === 0 ? prefix : ' '.repeat(prefix.length)) + line)
}
