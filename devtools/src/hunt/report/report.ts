/**
 * Sorts the results of a hunt, and decides its verdict. All formats of the report use this. Pure.
 *
 * - A *conflict* is a possible race between statements of two calls. Each conflict has one result.
 * - An *entry* of the report groups the findings that need the same fix.
 * - A *gap* is a conflict that the hunt cannot decide with the existing tests.
 * - The user *accepts* a finding or a gap by its id, so that it no longer fails the build.
 */

import { dirname } from 'node:path'
import { oneLine, plural, shellWord } from 'holdfast/internal'
import type { Harm } from '../../race/oracle/harm.ts'
import type { Gap } from '../model.ts'
import { CRASH } from '../plan/crash-suspects.ts'
import { grouped } from '../record/calls.ts'
import { LOCALHOST } from '../record/local-ports.ts'
import type { ConflictResult } from '../search/cache.ts'
import type { Accepted } from '../search/findings/accepted.ts'
import { type Entry, entriesOf, fails, type Standing, withAlikeJoined } from '../search/findings/entries.ts'
import { type HuntFinding, placeOf } from '../search/findings/finding.ts'
import type { UnfinishedRoute } from '../search/rounds.ts'
import { type CallCoverage, NO_SQL, STATES } from './coverage.ts'

/** The result of a conflict, or of a crash check. */
export type ReportedResult = ConflictResult & {
  readonly pair: readonly [string, string]
  /** Every route that is involved in this conflict or crash check. */
  readonly routes: readonly string[]
  /** The routes whose calls actually ran. The remaining `routes` were skipped because they send the same statements. */
  readonly searchedRoutes?: readonly string[]
  readonly isRemembered: boolean
}

export interface HuntReport {
  readonly requests: number
  readonly calls?: readonly CallCoverage[]
  /** The tables that were written outside any known call. */
  readonly outsideWrites?: readonly string[]
  readonly results: readonly ReportedResult[]
  readonly gaps?: readonly Gap[]
  /** The number of pairs of different routes that only --all-pairs would search. */
  readonly pairsLeftOut?: number
  /** Set if the timeout has expired: an estimate of the --seconds that would have been enough. */
  readonly secondsNeeded?: number | undefined
  /**
   * Set if calls to outside services were blocked: the missing --allow values, and a command line that includes them.
   */
  readonly allowCommand?: { readonly missing: readonly string[]; readonly line: string } | undefined
  /** The routes that still had conflicts to search when the timeout expired. */
  readonly unfinished?: readonly UnfinishedRoute[]
  /** Reasons why the recording is not complete. */
  readonly problems: readonly string[]
  readonly accepted: Accepted
  /** The path of the file that accepts findings. */
  readonly acceptedFile: string
}

/**
 * Returns the entries for a human reader, the most harmful first. Entries with the same unhandled error are merged.
 */
export function entriesIn(report: HuntReport): Entry[] {
  return withAlikeJoined(separateEntriesIn(report))
}

/** Returns the entries without merging any, because code scanning and JUnit track each id separately. */
export function separateEntriesIn({ results, accepted }: HuntReport): Entry[] {
  return entriesOf(
    results.flatMap(({ findings }) => findings),
    accepted,
  )
}

/** Returns the entries that fail the build. */
export function failuresOf(report: HuntReport): HuntFinding[] {
  return entriesIn(report)
    .filter(fails)
    .map(({ finding }) => finding)
}

/** Returns the results of the conflicts, without the crash checks. */
export function conflictResultsOf({ results }: Pick<HuntReport, 'results'>): ReportedResult[] {
  return results.filter(({ pair }) => pair[1] !== CRASH)
}

export function findingsOf(report: HuntReport, standing: Standing): HuntFinding[] {
  return entriesIn(report).flatMap((entry) => (entry.standing === standing ? entry.finding : []))
}

export function acceptGapsCommand({ acceptedFile }: HuntReport): string {
  const folder = dirname(acceptedFile)
  return `npx holdfast hunt${folder === 'races' ? '' : ` --out ${shellWord(folder)}`} --accept-gaps "your reason"`
}

export function openGapsOf({ gaps = [], accepted }: HuntReport): Gap[] {
  return gaps.filter(({ id }) => !accepted.has(id))
}

/** Groups the accepted gaps by the reason that the user has given for them. */
export function acceptedGapsOf({ gaps = [], accepted }: HuntReport): PairGroup[] {
  const all = gaps.filter(({ id }) => accepted.has(id))
  return [...grouped(all, ({ id }) => accepted.get(id) ?? '')].map(([text, some]) => ({
    text,
    pairs: [...new Set(some.map(pairText))],
  }))
}

export function gapText(gap: Gap): string {
  return `${pairText(gap)}: ${gap.reason}. Remedy: ${gap.remedy}`
}

export function isComplete(report: HuntReport): boolean {
  const { results, problems } = report
  if (problems.length > 0 || results.some(({ kind }) => kind === 'unknown' || kind === 'untried'))
    return false
  return openGapsOf(report).length === 0 && !isAllApart(report)
}

/**
 * True if nothing was tested, because the two calls of every pair needed different test data (`apart`). False if the
 * report lists coverage gaps, which already tell the user what is untested.
 */
export function isAllApart(report: HuntReport): boolean {
  const pairs = conflictResultsOf(report)
  return !report.gaps?.length && pairs.length > 0 && pairs.every(({ kind }) => kind === 'apart')
}

export function verdictOf(report: HuntReport): string {
  const counts = Object.entries({ race: 'race', 'half done': 'half-done request' }).flatMap(
    ([standing, noun]) => {
      const { length } = findingsOf(report, standing as Standing)
      return length === 0 ? [] : plural(length, noun)
    },
  )
  if (counts.length > 0) return `${counts.join(' and ')} confirmed`
  if (!isComplete(report)) return 'no verdict'
  return report.results.length === 0 ? 'nothing to search' : 'no race found in the searched conflicts'
}

export const SHARES_A_CONFLICT = 'sharing a conflict that was searched on another route'

/** The labels by which the summary counts routes. A route gets the first label that applies. */
const LABELS = {
  race: 'with a race',
  untried: 'not finished in time',
  unknown: 'without a verdict',
  doubtful: 'behind a lock in memory',
  noted: 'with a note or an accepted finding',
  clean: 'searched without a finding',
  sharing: SHARES_A_CONFLICT,
  apart: 'with incompatible rows',
  none: 'without a conflict',
} as const

/** Maps each route to its key in `LABELS`. A route is labeled as racing or searched only if its own calls were run. */
function routeVerdictsOf(report: HuntReport): Map<string, string> {
  const { calls = [] } = report
  const routesWith = (...standings: Standing[]) =>
    standings
      .flatMap((one) => findingsOf(report, one))
      .flatMap(({ pair, otherRoutes }) => [...pair, ...otherRoutes])
  const searched = searchedRoutesOf(conflictResultsOf(report))
  // Do not label a route as clean if it shares code that races in another route. Its own search skipped that code.
  for (const route of findingsOf(report, 'race').flatMap(unconfirmedRoutesOf)) searched.delete(route)
  const states = new Set([
    ...routesWith('race').map((route) => `${route} race`),
    ...routesWith('note', 'accepted').map((route) => `${route} noted`),
    ...conflictResultsOf(report).flatMap(({ routes, kind }) =>
      routes.map((route) => `${route} ${kind === 'clean' && !searched.has(route) ? 'sharing' : kind}`),
    ),
  ])
  return new Map(
    calls.map(({ name }) => [
      name,
      Object.keys(LABELS).find((kind) => states.has(`${name} ${kind}`)) ?? 'none',
    ]),
  )
}

function searchedRoutesOf(results: readonly ReportedResult[]): Set<string> {
  return new Set(results.flatMap(({ searchedRoutes = [] }) => searchedRoutes))
}

/**
 * Returns the routes that were not searched themselves, because another route with the same code was searched instead.
 */
export function sharingRoutesOf(report: HuntReport): string[] {
  return [...routeVerdictsOf(report)].flatMap(([route, kind]) => (kind === 'sharing' ? route : []))
}

/** Returns the routes that share the finding's racing code, but in which the race was not reproduced. */
export function unconfirmedRoutesOf(finding: HuntFinding): string[] {
  const { pair, otherRoutes, alike = [] } = finding
  const routes = new Set([finding, ...alike].flatMap(({ cause }) => cause.routes))
  return [...routes].filter((route) => !pair.includes(route) && !otherRoutes.includes(route))
}

/** Returns texts like `3 routes with a race`. Each route is counted once. */
export function countTexts(report: HuntReport): string[] {
  const { requests, results, calls = [] } = report
  const kinds = [...routeVerdictsOf(report).values()]
  const crashes = results.filter(({ pair }) => pair[1] === CRASH)
  const routesOf = (some: readonly ReportedResult[]) => new Set(some.flatMap(({ routes }) => routes))
  const undecided = routesOf(crashes.filter(({ kind }) => kind !== 'clean'))
  const checked = [...searchedRoutesOf(crashes)].filter((route) => !undecided.has(route)).length
  return [
    `${plural(requests, 'request')} to ${plural(calls.length, 'route')} recorded`,
    ...Object.entries(LABELS).flatMap(([kind, label]) => {
      const { length } = kinds.filter((one) => one === kind)
      return length === 0 ? [] : `${plural(length, 'route')} ${label}`
    }),
    ...(crashes.length === 0
      ? []
      : [`${checked} of ${plural(routesOf(crashes).size, 'route')} checked for crashes`]),
  ]
}

/** Returns the line that says what the default search has left out, or nothing. */
export function leftOutTexts({ pairsLeftOut: count = 0 }: HuntReport): string[] {
  return count === 0
    ? []
    : [
        `Left out: ${plural(count, 'pair')} of different routes. --all-pairs searches ${count === 1 ? 'it' : 'them'}.`,
      ]
}

/** Returns texts like `POST /import: 1030 conflicts and 1 crash check, after 95 s`, one for each unfinished route. */
export function unfinishedTexts({ unfinished = [] }: HuntReport): string[] {
  return unfinished.map(({ route, conflicts, crashChecks, seconds }) => {
    const left = [
      ...(conflicts > 0 ? [plural(conflicts, 'conflict')] : []),
      ...(crashChecks > 0 ? [plural(crashChecks, 'crash check')] : []),
    ]
    return `${oneLine(route)}: ${left.join(' and ')}${seconds > 0 ? `, after ${seconds} s` : ''}`
  })
}

/** Returns a line for each route with SQL, and one for all other routes. */
export function coverageTexts({ calls = [] }: HuntReport): string[] {
  const withoutSql = calls.filter(({ recorded, leftOut }) => leftOut[NO_SQL] === recorded)
  const lines = calls
    .filter((one) => !withoutSql.includes(one))
    .map(({ name, recorded, searched, leftOut }) =>
      [
        `${oneLine(name)}: ${recorded} recorded, ${searched} searched`,
        ...Object.entries(leftOut).map(([reason, count]) => `${count} left out (${reason})`),
      ].join(', '),
    )
  const count = withoutSql.reduce((sum, { recorded }) => sum + recorded, 0)
  if (count > 0) lines.push(`${plural(count, 'call')} to ${plural(withoutSql.length, 'route')} sent no SQL`)
  return lines
}

/** Returns the line that names the tables which were written outside any call, or nothing. */
export function outsideWriteTexts({ outsideWrites = [] }: HuntReport): string[] {
  return outsideWrites.length === 0
    ? []
    : [
        `Code outside any request, such as a fixture or a job, wrote to ${outsideWrites.join(', ')}. ` +
          'Only requests and operations are searched.',
      ]
}

/** Returns the counts of routes and the conflicts that were not searched, for formats without sections. */
export function coverageNotes(report: HuntReport): string[] {
  return [
    ...countTexts(report),
    ...outsideWriteTexts(report),
    ...leftOutTexts(report),
    ...unfinishedTexts(report).map((text) => `left to search: ${text}`),
    ...unsearchedOf(report).flatMap(({ text, pairs }) =>
      pairs.map((pair) => `not searched: ${pair} (${text})`),
    ),
  ]
}

export interface PairGroup {
  readonly text: string
  readonly pairs: readonly string[]
}

function groupPairs(
  { results }: HuntReport,
  textsOf: (result: ReportedResult) => readonly string[],
): PairGroup[] {
  const groups = new Map<string, string[]>()
  for (const result of results)
    for (const text of textsOf(result).map(oneLine))
      groups.set(text, [...new Set([...(groups.get(text) ?? []), pairText(result)])])
  return [...groups].map(([text, pairs]) => ({ text, pairs }))
}

const NEEDS_ALLOW = 'calls to outside services are not repeated without --allow'

/**
 * Lists each reason why a search reached no verdict, with the pairs of routes that it affects. The reason that two
 * calls need different test data (`apart`) is listed only if nothing at all could be searched.
 */
export function reasonsOf(report: HuntReport): PairGroup[] {
  return groupPairs(report, (result) => {
    if (result.kind === 'apart') return isAllApart(report) ? [result.reason] : []
    if (result.kind !== 'unknown') return []
    return [result.blocked?.length ? NEEDS_ALLOW : result.reason]
  })
}

/** If outside services were blocked, returns a sentence for the user and the command that permits those services. */
export function allowTexts({ allowCommand }: HuntReport): [] | [sentence: string, command: string] {
  if (allowCommand === undefined) return []
  const names = allowCommand.missing.map((one) =>
    one === LOCALHOST ? 'the local servers that your tests start' : one,
  )
  return [`If hundreds of calls to ${names.join(' and ')} do no harm, run:`, allowCommand.line]
}

/** Groups the pairs of routes by the reason why some of their conflicts were not searched. */
export function unsearchedOf({ results }: HuntReport): PairGroup[] {
  return (['untried', 'unknown', 'apart'] as const).flatMap((kind) => {
    const pairs = [...byPair(results)].flatMap(([text, all]) => {
      const { length } = all.filter((one) => one.kind === kind)
      return length === 0 ? [] : `${text}: ${length} of ${plural(all.length, 'conflict')}`
    })
    return pairs.length === 0 ? [] : { text: STATES[kind], pairs }
  })
}

export function byPair(results: readonly ReportedResult[]): Map<string, ReportedResult[]> {
  return grouped(results, ({ pair }) => pairText({ pair: pair[1] === CRASH ? pair : [...pair].sort() }))
}

/**
 * Groups the observations that are not findings, such as a session setting that a request leaves on a pooled
 * connection.
 */
export function remarksOf(report: HuntReport): PairGroup[] {
  return groupPairs(report, ({ remarks = [] }) => remarks)
}

export function pairText({ pair }: { readonly pair: readonly string[] }): string {
  return oneLine(pair.join(' × '))
}

/**
 * Lists the other routes that a finding affects. A route that needs its own fix includes the `file:line` of its write.
 */
export function otherRouteTexts({ otherRoutes, alike = [] }: HuntFinding): string[] {
  const placed = alike.map((one) =>
    [[...new Set(one.pair)].join(' × '), placeOf(one) ?? []].flat().join(' at '),
  )
  const rest = otherRoutes.filter((route) => !alike.some(({ pair }) => pair.includes(route)))
  return [...placed, ...rest].map(oneLine)
}

const HARM_TEXTS: Readonly<Record<Harm, string>> = {
  rows: 'the rows differ from every serial order',
  status: 'the rows are right, but a status differs from every serial order',
  body: 'the rows are right, and only a response differs',
}

/** Names the anomaly and its harm. */
function anomalyText({ anomaly, harm, changes }: HuntFinding): string {
  return changes.length === 0 ? anomaly : `${anomaly}: ${HARM_TEXTS[harm]}`
}

/** Returns the sentences that explain a finding. The report prints them below the line that says what differs. */
export function explanationOf(finding: HuntFinding): readonly string[] {
  return finding.anomaly === 'half done' ? finding.changes : [anomalyText(finding), sendersText(finding)]
}

function sendersText({ pair: [a, b], senders }: HuntFinding): string {
  if (senders === 'one request') return 'A and B are the same request, sent twice'
  const names = a === b ? 'A and B are two requests' : `A is ${a} and B is ${b}`
  const users = {
    'same user': ', from the same user',
    'different users': ', from different users or sessions',
    unknown: '',
  }
  return oneLine(`${names}${users[senders]}`)
}
