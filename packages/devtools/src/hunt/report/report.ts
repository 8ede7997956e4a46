/** Sorts the results of a hunt, and decides its verdict. All formats of the report use this. Pure. */

import { dirname } from 'node:path'
import { oneLine, plural } from 'holdfast/internal'
import { byHarm, type Harm } from '../../race/oracle/harm.ts'
import type { Accepted } from '../accepted.ts'
import type { CachedPairResult } from '../cache.ts'
import { CRASH } from '../crash/suspects.ts'
import type { HuntFinding } from '../finding.ts'
import type { Gap } from '../model.ts'
import { grouped } from '../predict.ts'
import { type CallCoverage, STATES } from './coverage.ts'

export type PairResult = CachedPairResult & {
  readonly pair: readonly [string, string]
  readonly isRemembered: boolean
}

export interface HuntReport {
  readonly requests: number
  readonly calls?: readonly CallCoverage[]
  /** The tables that were written outside any known call. */
  readonly outsideWrites?: readonly string[]
  readonly results: readonly PairResult[]
  readonly gaps?: readonly Gap[]
  /** Reasons why the recording is not complete. */
  readonly problems: readonly string[]
  readonly accepted: Accepted
  /** The path of the file that accepts findings. */
  readonly acceptedFile: string
}

/** Only `race` and `half done` make the command fail. */
export type Standing = 'race' | 'half done' | 'accepted' | 'note'

export function standingOf(
  { id, harm, anomaly }: Pick<HuntFinding, 'id' | 'harm' | 'anomaly'>,
  accepted: Accepted,
): Standing {
  if (accepted.has(id)) return 'accepted'
  return anomaly === 'half done' ? anomaly : harm === 'body' ? 'note' : 'race'
}

export function fails(standing: Standing): boolean {
  return standing === 'race' || standing === 'half done'
}

export function failuresOf(report: HuntReport): HuntFinding[] {
  return [...findingsOf(report, 'race'), ...findingsOf(report, 'half done')]
}

/** Returns the results of pairs of requests, without the checks for crashes. */
export function pairsOf({ results }: Pick<HuntReport, 'results'>): PairResult[] {
  return results.filter(({ pair }) => pair[1] !== CRASH)
}

/** Returns each finding with this standing once, the worst first. */
export function findingsOf({ results, accepted }: HuntReport, standing: Standing): HuntFinding[] {
  const examples = results.flatMap((result) =>
    result.findings.map((finding) => ({ finding, pair: result.pair })),
  )
  return [...grouped(examples, ({ finding }) => finding.id).values()]
    .map((all) => {
      const finding = all[0]?.finding as HuntFinding
      const [own, ...pairs] = [finding, ...all].map(({ pair }) => pairText({ pair: [...pair].sort() }))
      return { ...finding, otherPairs: [...new Set(pairs)].filter((one) => one !== own) }
    })
    .filter((finding) => standingOf(finding, accepted) === standing)
    .sort((a, b) => byHarm(a.harm, b.harm))
}

function hasRace({ findings }: CachedPairResult, accepted: Accepted): boolean {
  return findings.some((finding) => standingOf(finding, accepted) === 'race')
}

export function acceptGapsCommand({ acceptedFile }: HuntReport): string {
  const folder = dirname(acceptedFile)
  return `npx holdfast hunt${folder === 'races' ? '' : ` --out ${folder}`} --accept-gaps "your reason"`
}

export function openGapsOf({ gaps = [], accepted }: HuntReport): Gap[] {
  return gaps.filter(({ id }) => !accepted.has(id))
}

/** Groups the accepted gaps by the team's reason. */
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

/** True if no pair could be searched, and no gap says so. */
export function isAllApart(report: HuntReport): boolean {
  const pairs = pairsOf(report)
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
  return report.results.length === 0 ? 'nothing to search' : 'no race found in the searched pairs'
}

const LABELS = {
  race: 'with a race',
  clean: 'searched without a finding',
  noted: 'with a note or an accepted finding',
  apart: 'with incompatible rows',
  doubtful: 'behind a lock in memory',
  unknown: 'without a verdict',
  untried: 'not finished in time',
} as const

/** Returns texts like `3 with a race`. Each pair is counted once. */
export function countTexts({ requests, results, accepted }: HuntReport): string[] {
  const pairs = pairsOf({ results })
  const checked = results.filter((one) => one.pair[1] === CRASH && one.kind === 'clean').length
  const suspected = results.length - pairs.length
  const kinds = pairs.map((result) => {
    if (hasRace(result, accepted)) return 'race'
    return result.kind === 'clean' && result.findings.length > 0 ? 'noted' : result.kind
  })
  return [
    `${plural(requests, 'request')} recorded`,
    `${plural(pairs.length, 'pair')} suspected`,
    ...Object.entries(LABELS).flatMap(([kind, label]) => {
      const { length } = kinds.filter((one) => one === kind)
      return length === 0 ? [] : `${length} ${label}`
    }),
    ...(suspected === 0 ? [] : [`${checked} of ${plural(suspected, 'route')} checked for crashes`]),
  ]
}

/** Returns a line for each label of a call, and one for the writes outside calls. */
export function coverageTexts({ calls = [], outsideWrites = [] }: HuntReport): string[] {
  const lines = calls.map(({ name, recorded, searched, leftOut }) =>
    [
      `${oneLine(name)}: ${recorded} recorded, ${searched} searched`,
      ...Object.entries(leftOut).map(([reason, count]) => `${count} left out (${reason})`),
    ].join(', '),
  )
  return outsideWrites.length === 0
    ? lines
    : [...lines, `not searched: writes outside any known call, to ${outsideWrites.join(', ')}`]
}

/** Returns the coverage and the combinations that were not searched, for formats without sections. */
export function coverageNotes(report: HuntReport): string[] {
  return [
    ...coverageTexts(report),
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
  textsOf: (result: PairResult) => readonly string[],
): PairGroup[] {
  const groups = new Map<string, string[]>()
  for (const result of results)
    for (const text of textsOf(result).map(oneLine))
      groups.set(text, [...(groups.get(text) ?? []), pairText(result)])
  return [...groups].map(([text, pairs]) => ({ text, pairs }))
}

/** Groups the pairs without a verdict by reason. Incompatible rows matter only if no pair was searched. */
export function reasonsOf(report: HuntReport): PairGroup[] {
  return groupPairs(report, (result) => {
    if (result.kind === 'apart') return isAllApart(report) ? [result.reason] : []
    return [
      ...new Set((result.variants ?? [result]).flatMap((one) => (one.kind === 'unknown' ? one.reason : []))),
    ]
  })
}

/** Groups the pairs by the reason why some of their suspected combinations of calls were not searched. */
export function unsearchedOf({ results }: HuntReport): PairGroup[] {
  return (['untried', 'unknown', 'apart'] as const).flatMap((kind) => {
    const pairs = results.flatMap((result) => {
      const all = result.variants ?? [result]
      const { length } = all.filter((one) => one.kind === kind)
      return length === 0 ? [] : `${pairText(result)}: ${length} of ${plural(all.length, 'combination')}`
    })
    return pairs.length === 0 ? [] : { text: STATES[kind], pairs }
  })
}

/** Groups the observations that are not findings, such as a setting that stays in the pool. */
export function remarksOf(report: HuntReport): PairGroup[] {
  return groupPairs(report, ({ remarks = [] }) => remarks)
}

export function pairText({ pair }: { readonly pair: readonly string[] }): string {
  return oneLine(pair.join(' × '))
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

/** Returns the sentences that follow the difference. */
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
