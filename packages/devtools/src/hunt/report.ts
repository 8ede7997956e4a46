/** Formats the results of a hunt as text and as JUnit XML. Pure. */

import { oneLine, plural } from 'holdfast/internal'
import { escapeText } from '../html/svg-text.ts'
import type { CachedPairResult } from './cache.ts'
import { SECRETS_WARNING } from './race-file.ts'

export type PairResult = CachedPairResult & {
  readonly pair: readonly [string, string]
  readonly isRemembered: boolean
}

export interface HuntReport {
  readonly requests: number
  readonly results: readonly PairResult[]
  /** Reasons why the recording is not complete. */
  readonly problems: readonly string[]
}

const LABELS = {
  race: 'with a race',
  clean: 'searched without a finding',
  apart: 'with incompatible rows',
  unknown: 'without a verdict',
  untried: 'not finished in time',
} as const

export function confirmedRaces({ results }: HuntReport): Extract<PairResult, { kind: 'race' }>[] {
  return results.filter((one) => one.kind === 'race')
}

export function isComplete({ results, problems }: HuntReport): boolean {
  if (problems.length > 0 || results.some(({ kind }) => kind === 'unknown' || kind === 'untried'))
    return false
  return results.length === 0 || results.some(({ kind }) => kind !== 'apart')
}

export function raceLines(report: HuntReport): string[] {
  return confirmedRaces(report).flatMap(({ pair, difference, remedy, file, isRemembered }) => [
    `RACE  ${pair.join(' × ')}${isRemembered ? ' (remembered)' : ''}`,
    `  ${difference}`,
    `  remedy: ${remedy}`,
    `  repeat: npx holdfast race ${file}`,
    '',
  ])
}

/** Returns the verdict, the number of pairs per result, and the reasons why pairs were not searched. */
export function summaryLines(report: HuntReport): string[] {
  const { requests, results, problems } = report
  const races = confirmedRaces(report).length
  const counts = Object.entries(LABELS).flatMap(([kind, label]) => {
    const { length } = results.filter((one) => one.kind === kind)
    return length === 0 ? [] : `${length} ${label}`
  })
  const remembered = results.filter(({ isRemembered }) => isRemembered).length
  const without = results.length === 0 ? 'nothing to search' : 'no race found in the searched pairs'
  const verdict =
    races > 0 ? `${plural(races, 'race')} confirmed` : isComplete(report) ? without : 'no verdict'
  return [
    ...results.flatMap((one) =>
      one.kind === 'unknown' || one.kind === 'apart'
        ? oneLine(
            `${one.kind === 'apart' ? 'incompatible rows' : 'NO VERDICT'}: ${one.pair.join(' × ')}: ${one.reason}`,
          )
        : [],
    ),
    ...problems.map((problem) => `PROBLEM ${problem}`),
    `${verdict}: ${[`${plural(requests, 'request')} recorded`, `${plural(results.length, 'pair')} suspected`, ...counts].join(', ')}`,
    ...(remembered > 0
      ? [`${plural(remembered, 'result')} remembered from an earlier run; --fresh searches again.`]
      : []),
    ...(results.some(({ kind }) => kind === 'untried')
      ? ['To continue, run the command again or raise --seconds.']
      : []),
    ...(races > 0 ? [`WARNING ${SECRETS_WARNING}`] : []),
  ]
}

/** Returns JUnit XML with one test case for the recording and one per pair. */
export function junitOf({ results, problems }: HuntReport): string {
  const element = (tag: string, message: string, text = ''): string =>
    `<${tag} message="${escapeText(oneLine(message))}">${escapeText(text)}</${tag}>`
  const apart = results.every(({ kind }) => kind === 'apart') ? 'error' : 'skipped'
  const bodyOf = (result: CachedPairResult): string => {
    if (result.kind === 'clean') return ''
    if (result.kind !== 'race') return element(result.kind === 'apart' ? apart : 'error', result.reason)
    return element(
      'failure',
      result.difference,
      `remedy: ${result.remedy}; repeat: npx holdfast race ${result.file}`,
    )
  }
  const cases = [
    { name: 'recording', body: problems.length === 0 ? '' : element('error', problems.join('; ')) },
    ...results.map((result) => ({ name: result.pair.join(' × '), body: bodyOf(result) })),
  ]
  const count = (tag: string): number => cases.filter(({ body }) => body.startsWith(`<${tag}`)).length
  return `<?xml version="1.0" encoding="UTF-8"?>
<testsuites name="holdfast hunt">
  <testsuite name="holdfast hunt" tests="${cases.length}" failures="${count('failure')}" errors="${count('error')}" skipped="${count('skipped')}">
${cases.map(({ name, body }) => `    <testcase classname="hunt" name="${escapeText(name)}">${body}</testcase>`).join('\n')}
  </testsuite>
</testsuites>
`
}
