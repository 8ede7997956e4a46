/**
 * Reduces a finding of the explorer, the search engine of `race`, to what a reader of the report needs. The result is
 * plain data, so that it can be cached. Pure.
 */

import { relative } from 'node:path'
import { oneLine } from 'holdfast/internal'
import type {
  Harm,
  RaceAnomaly,
  RaceFinding,
  RaceReport,
  ReportedStep,
  SourceLocation,
} from '../../../race/index.ts'
import { changeText, headline, sortedChanges } from '../../../race/report/difference-text.ts'
import { answerText, waitText } from '../../../race/report/report-text.ts'
import { placeText } from '../../../race/report/source-location.ts'
import type { SqlCatalog } from '../../../sql/catalog.ts'
import { digest, type HuntScenario } from '../../model.ts'
import { userOf } from '../../record/credentials.ts'
import type { Cause, Identified } from './identity.ts'
import { type Calls, hasWrongColumn, isNote, type Rank } from './rank.ts'
import { shownBody } from './shown-body.ts'
import { headlineOf, remedyOf } from './wording.ts'

export interface HuntFinding {
  /** Identifies the race in file names, code-scanning alerts and `accepted.json`. See `identity.ts`. */
  readonly id: string
  readonly cause: Cause
  readonly rank: Rank
  readonly harm: Harm
  readonly anomaly: RaceAnomaly | 'check-then-update' | 'half done'
  /** The names of the requests A and B. */
  readonly pair: readonly [string, string]
  /** The bodies of these requests, without the fields that look secret. */
  readonly bodies: readonly string[]
  /** The other routes in which this race was reproduced. */
  readonly otherRoutes: readonly string[]
  /** Findings of the same kind in other code, which the report lists under this one. Each needs its own fix. */
  readonly alike?: readonly HuntFinding[]
  readonly senders: 'one request' | 'same user' | 'different users' | 'unknown'
  /** A sentence that names the harm. Undefined if `difference` already says it. */
  readonly headline?: string | undefined
  /** The most harmful difference from running the requests one after the other, in one line. */
  readonly difference: string
  /**
   * The differences, one per line. For a half-done request: what a crash leaves, what the retry does, and what breaks.
   */
  readonly changes: readonly string[]
  readonly steps: readonly (ShownStep | FoldedSteps)[]
  readonly remedy: string
  /**
   * The file that reproduces the race, relative to the project. Of the findings that the report groups together, only
   * the most harmful has a file, and only if it fails the build.
   */
  readonly file?: string
}

export interface ShownStep {
  readonly request: string
  /** For example `reads account`. */
  readonly action: string
  readonly sql: string
  readonly answer: string | undefined
  /** The file is relative to the project. */
  readonly location: SourceLocation | undefined
}

/**
 * A run of one request's consecutive statements that are irrelevant to the race. The report shows only their number.
 */
export interface FoldedSteps {
  readonly request: string
  readonly folded: number
}

const MAX_CHANGES = 8

/** Returns the findings of a search, the worst first. */
export function findingsIn({ finding, others }: RaceReport): RaceFinding[] {
  return finding === undefined ? [] : [finding, ...others]
}

/** Converts one finding. ¦ @param calls the actions of `scenario`, with the requests that were actually sent */
export function huntFindingOf(
  identified: Identified,
  scenario: HuntScenario,
  calls: Calls,
  catalog: SqlCatalog,
  root: string,
): HuntFinding {
  const { id, cause, rank, finding } = identified
  const { harm, anomaly } = finding
  const [a, b] = scenario.actions
  return {
    id,
    cause,
    rank,
    harm,
    // If no updated column ends up wrong, as when both calls write the same values, no update was lost.
    anomaly:
      anomaly === 'lost update' && (isNote(rank) || !hasWrongColumn(finding)) ? 'check-then-update' : anomaly,
    pair: [a.name, b.name],
    bodies: calls.map(({ request }) => shownBody(request)),
    otherRoutes: [],
    senders: sendersOf(scenario),
    headline: headlineOf(identified),
    difference: headline(finding, ['A', 'B']),
    changes: [...new Set(sortedChanges(finding).map(changeText))].slice(0, MAX_CHANGES),
    steps: foldedSteps(finding, root),
    remedy: `${remedyOf(identified, a.name !== b.name, catalog)} (not tried)`,
  }
}

function sendersOf({ actions: [a, b] }: HuntScenario): HuntFinding['senders'] {
  if (digest([a.request, a.operation, a.image]) === digest([b.request, b.operation, b.image]))
    return 'one request'
  if (b.isMoved) return 'unknown'
  const one = userOf(a.request)
  const other = userOf(b.request)
  if (one === '' || other === '') return 'unknown'
  return one === other ? 'same user' : 'different users'
}

function foldedSteps({ steps, responsible, decision }: RaceFinding, root: string): HuntFinding['steps'] {
  const takesPart = ({ number, error, writes }: ReportedStep): boolean =>
    responsible.includes(number) ||
    error !== undefined ||
    (responsible.length === 0 && (number === decision || writes.length > 0))
  const all: (ShownStep | FoldedSteps)[] = []
  for (const step of steps) {
    // The search adds a COMMIT step after each write outside a transaction. Hide it, because the application has not
    // sent it.
    if (step.kind !== 'statement' || (step.autocommit && step.text === 'commit')) continue
    const last = all.at(-1)
    if (takesPart(step)) all.push(shownStep(step, root))
    else if (last?.request === step.task && 'folded' in last)
      all.splice(-1, 1, { ...last, folded: last.folded + 1 })
    else all.push({ request: step.task, folded: 1 })
  }
  return all
}

export function shownStep(step: ReportedStep, root: string): ShownStep {
  const { task, reads, writes, shortSql, location, result } = step
  const named = (verb: string, tables: readonly string[]): string[] =>
    tables.length === 0 ? [] : [`${verb} ${tables.slice(0, 2).join(', ').replace('*', 'any table')}`]
  const [action = 'runs a statement'] = [...named('writes', writes), ...named('reads', reads)]
  const isEmpty = result?.rowCount === 0 && reads.length + writes.length > 0
  const answer = [
    waitText(step)?.replace(/ until step \d+$/, ''),
    answerText(step) ?? (isEmpty ? 'no row' : undefined),
  ]
  return {
    request: task,
    action,
    sql: oneLine(shortSql).slice(0, 1_000),
    answer: oneLine(answer.filter(Boolean).join(', ')).slice(0, 1_000) || undefined,
    location: location && {
      ...location,
      file: relative(root, location.file),
      source: location.source.slice(0, 300),
    },
  }
}

export function shownSteps({ steps }: HuntFinding): ShownStep[] {
  return steps.filter((step) => 'sql' in step)
}

/** Returns the `file:line` of the last statement that the finding shows, which is usually the write. */
export function placeOf(finding: HuntFinding): string | undefined {
  const location = shownSteps(finding).findLast((step) => step.location !== undefined)?.location
  return location && placeText(location)
}

export function summaryOf({ headline: harm, difference }: HuntFinding): string {
  return harm === undefined ? difference : `${harm}: ${difference}`
}
