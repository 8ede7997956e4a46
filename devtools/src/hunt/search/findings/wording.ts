/** Writes the headline of a race and its *remedy*, the suggested fix, for the people who own the application. Pure. */
import { extname } from 'node:path'
import type { RaceFinding } from '../../../race/index.ts'
import { selectsByKeyOf } from '../../../race/remedy/parent-row.ts'
import { hasFoundRow, rowLockText } from '../../../race/remedy/propose.ts'
import { type Advice, type RemedyResult, recommended } from '../../../race/report/remedy-result.ts'
import { rowAccessesOf } from '../../../race/report/row-access.ts'
import type { SqlCatalog } from '../../../sql/catalog.ts'
import { whyNotLockable } from '../../../sql/rewrite.ts'
import { classOf, type Rank, type Ranked, secondCallOf } from './rank.ts'

const TASKS = ['A', 'B']

const HEADLINES: Partial<Record<Rank, string>> = {
  'lost update': 'one request overwrites what the other has written',
  'repeated record': 'one edit is recorded twice',
  'error beside a delete': 'a request fails because the other has deleted its row',
  'differing timestamp': 'only a timestamp differs',
  'repeated rename': 'one rename succeeds twice',
  'repeated delete': 'two deletes both succeed',
}

/** Returns a sentence that names the harm. Returns undefined if the report's line about the difference is enough. */
export function headlineOf({ rank, finding }: Ranked): string | undefined {
  const { outcome, serial, harm, anomaly, deadlock } = finding
  // Deadlocks and thrown errors need no headline, because the report's description of the difference already names
  // them.
  const throws = [outcome, ...serial.map((one) => one.outcome)].some(({ errors }) => errors.some(Boolean))
  if (harm === 'body' || deadlock !== undefined || throws || serial.length === 0) return undefined
  if (rank in HEADLINES) return HEADLINES[rank]
  const second = secondCallOf(finding)
  if (second !== undefined) return `both succeeded; one after the other, the second ${second}`
  const raced = TASKS.map((task) => classOf(outcome, task))
  const failsSerially = serial.some(
    ({ order: [, task], outcome: alone }) => task && classOf(alone, task) === 'failure',
  )
  if (raced.includes('failure') && !failsSerially) return 'a request fails with a server error'
  if (harm === 'status')
    return raced.every((one) => one === 'success')
      ? 'both succeeded, but the rows are as if one had been rejected'
      : undefined
  return anomaly === 'check-then-insert'
    ? 'both passed the check, and both inserted'
    : 'the stored data is wrong'
}

/**
 * Describes how to fix the race. Recommends the fixes that worked when they were tried, and otherwise the standard
 * ones.
 *
 * @param isOfTwoRoutes true if the calls go to different routes
 */
export function remedyOf(
  { rank, finding }: Ranked,
  isOfTwoRoutes: boolean,
  catalog: SqlCatalog,
  results: readonly RemedyResult[] = [],
): string {
  const advice = finding.advice.flatMap((one): Advice | Advice[] => {
    if (one.remedy === 'row lock') return lockAdviceOf(finding, one, catalog)
    if (finding.anomaly !== 'lost update' || !one.isAlternative) return one
    // The usual alternative to a lock is an atomic update such as `SET n = n + 1`. That does not stop two calls from
    // passing the same check, or an ORM from writing back columns that it has not changed. Those cases get other
    // advice.
    if (rank !== 'lost update')
      return { ...one, text: 'one UPDATE with the check in its WHERE, going on only if it has changed a row' }
    return isOfTwoRoutes
      ? { ...one, text: 'an UPDATE that sets only the columns that this request changes' }
      : one
  })
  return inLanguageOf(finding.steps, recommended(advice, results))
}

/**
 * Returns advice on which row to lock. That is normally the row that one call read before the other changed it. If that
 * read found no row or was a count, the advice names the parent row instead. Returns nothing if there is no row to
 * lock.
 */
function lockAdviceOf({ steps, responsible }: RaceFinding, advice: Advice, catalog: SqlCatalog): Advice[] {
  const all = rowAccessesOf(steps, catalog)
  const reads = all.filter(({ kind }) => kind === 'read')
  const stale = reads.find(({ step }) => step.number === responsible[0])
  if (stale === undefined) return reads.some(hasFoundRow) ? [advice] : []
  const found = reads.filter(
    (read) => read.task === stale.task && read.step.number <= stale.step.number && hasFoundRow(read),
  )
  const staleReads = reads.filter(({ step }) => step === stale.step)
  const protecting = found.filter(
    (read) => staleReads.includes(read) || staleReads.some((one) => selectsByKeyOf(one, read, catalog)),
  )
  const lockable = protecting.findLast(({ step }) => whyNotLockable(step.text) === undefined)
  // None of the relevant reads accepts FOR UPDATE, so fall back to the generic advice. For a `count(*)`, that advice is
  // to lock the row that defines the limit, such as the event whose seats are counted.
  if (lockable === undefined) return (stale.counts ? found : protecting).length > 0 ? [advice] : []
  const text = rowLockText(
    protecting.filter(({ step }) => step === lockable.step),
    all,
  )
  return [{ ...advice, text }]
}

/** For each source file extension, how to express each SQL fix in that language's common ORMs. */
const SPELLINGS: Readonly<Record<string, readonly (readonly [sql: string, spelling: string])[]>> = {
  '.py': [
    [
      'FOR NO KEY UPDATE',
      "lock with Django's select_for_update(no_key=True) or SQLAlchemy's with_for_update(key_share=True)",
    ],
    ['FOR UPDATE', "lock with Django's select_for_update() or SQLAlchemy's with_for_update()"],
    ['computes the new value', "compute with Django's F() or a column expression of SQLAlchemy"],
    ['sets only the columns', 'with Django, pass update_fields to save()'],
    ['violation', 'catch IntegrityError'],
  ],
  '.rb': [
    ['FOR NO KEY UPDATE', "lock with with_lock('FOR NO KEY UPDATE')"],
    ['FOR UPDATE', 'lock with with_lock'],
    ['computes the new value', 'compute with update_counters'],
    ['unique', 'insert with create_or_find_by'],
  ],
}

/**
 * Adapts a remedy to the application's language, which the source files of the steps show. If no file is known, removes
 * the names of JavaScript functions, so that the remedy names only SQL.
 */
export function inLanguageOf(steps: RaceFinding['steps'], remedy: string): string {
  const extension = extname(steps.find(({ location }) => location)?.location?.file ?? '')
  if (/^\.[cm]?[jt]sx?$/.test(extension)) return remedy
  const neutral = remedy
    .replace(', or lockRows,', '')
    .replace(', as `once` of Holdfast does', '')
    .replace(/[:;.] (Use )?pool\.(connect|query)\(\).*/, '')
  const spellings = (SPELLINGS[extension] ?? []).flatMap(([sql, text]) => (neutral.includes(sql) ? text : []))
  return [neutral, ...spellings].join('; ')
}
