/** Reduces a finding of the explorer to what a reviewer needs. The result is plain data, and is cached. Pure. */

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
import { byHarm } from '../../../race/oracle/harm.ts'
import { changeText, headline, sortedChanges } from '../../../race/report/difference-text.ts'
import { answerText, waitText } from '../../../race/report/report-text.ts'
import { digest, type HuntScenario } from '../../model.ts'
import { userOf } from '../../record/credentials.ts'
import type { Identified } from './identity.ts'
import { headlineOf, inLanguageOf } from './wording.ts'

export interface HuntFinding {
  /** Identifies the race in files, alerts and acceptances. See `identity.ts`. */
  readonly id: string
  /** Findings with one cause are reported as one. */
  readonly cause: string
  /** In a report, the ids of further findings with this cause. Each is accepted on its own. */
  readonly otherIds?: readonly string[]
  readonly harm: Harm
  readonly anomaly: RaceAnomaly | 'half done'
  /** The names of the requests A and B. */
  readonly pair: readonly [string, string]
  /** The further routes that have shown this race, or that share its statements. */
  readonly otherRoutes: readonly string[]
  readonly senders: 'one request' | 'same user' | 'different users' | 'unknown'
  /** Names the harm, unless `difference` does. */
  readonly headline?: string | undefined
  /** The worst change, in one line. */
  readonly difference: string
  /** For a half-done request: what a crash leaves, what the retry does, and what breaks. */
  readonly changes: readonly string[]
  readonly steps: readonly (ShownStep | FoldedSteps)[]
  readonly remedy: string
  /** The race file, relative to the project. Notes and accepted findings have none. */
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

/** Consecutive steps of one request that take no part in the race. */
export interface FoldedSteps {
  readonly request: string
  readonly folded: number
}

const MAX_CHANGES = 8

/** Returns the findings of a search, the worst first. */
export function findingsIn({ finding, others }: RaceReport): RaceFinding[] {
  return finding === undefined ? [] : [finding, ...others]
}

/** The SQL cannot tell these from the use of a one-time code, which must succeed only once. */
const REMOVAL = /^DELETE |(\b|_)(delete|destroy|(log|sign)[-_]?out|log[-_]?off)(\b|_)/i
/** These also name a withdrawal or an approval, so they count only if a row is deleted. */
const AMBIGUOUS = /(\b|_)(remove|sign[-_]?off)(\b|_)/i

export function withHarmlessRemovals(report: RaceReport, scenario: HuntScenario): RaceReport {
  const all = findingsIn(report).map((one) => noteIfHarmless(one, scenario))
  const [finding, ...others] = all.sort((a, b) => byHarm(a.harm, b.harm))
  return { ...report, finding, others }
}

/** Makes it a note if the rows are right, and two deletes or sign-outs both report success. */
export function noteIfHarmless(finding: RaceFinding, { actions }: HuntScenario): RaceFinding {
  const { harm, difference, deadlock, steps } = finding
  const names = actions.map(({ name }) => name.replace(/([a-z])([A-Z])/g, '$1 $2'))
  const deletes = ({ result }: ReportedStep) => result?.command === 'DELETE' && result.rowCount
  const isHarmless =
    names.every((name) => REMOVAL.test(name) || (AMBIGUOUS.test(name) && steps.some(deletes))) &&
    harm === 'status' &&
    deadlock === undefined &&
    difference?.changes.every(
      (change) =>
        change.kind === 'result' &&
        !change.fields.some(({ path, is }) => path === 'status' && Number(is) >= 400),
    )
  return isHarmless ? { ...finding, harm: 'body' } : finding
}

export function huntFindingOf(
  { id, cause, finding }: Identified,
  scenario: HuntScenario,
  root: string,
): HuntFinding {
  const { harm, anomaly, steps, remedy } = finding
  const [a, b] = scenario.actions
  return {
    id,
    cause,
    harm,
    anomaly,
    pair: [a.name, b.name],
    otherRoutes: [],
    senders: sendersOf(scenario),
    headline: headlineOf(finding),
    difference: headline(finding, ['A', 'B']),
    changes: [...new Set(sortedChanges(finding).map(changeText))].slice(0, MAX_CHANGES),
    steps: foldedSteps(finding, root),
    remedy: `${inLanguageOf(steps, remedy)} (not tried)`,
  }
}

function sendersOf({ actions: [a, b] }: HuntScenario): HuntFinding['senders'] {
  if (digest([a.request, a.operation, a.image]) === digest([b.request, b.operation, b.image]))
    return 'one request'
  if (b.isMoved) return 'unknown'
  const [one, other] = [userOf(a.request), userOf(b.request)]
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
    // The application has not sent the COMMIT that follows a write outside a transaction.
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

export function summaryOf({ headline: harm, difference }: HuntFinding): string {
  return harm === undefined ? difference : `${harm}: ${difference}`
}
