/** Words the headline and the remedy of a race for the people who own the application. Pure. */
import { extname } from 'node:path'
import type { RaceFinding } from '../../../race/index.ts'
import { GENERATED } from '../../../race/oracle/difference.ts'
import { statusClassOf } from '../../../race/oracle/harm.ts'
import type { RunOutcome } from '../../../race/oracle/outcome.ts'

const TASKS = ['A', 'B']

/** Names the harm. Returns undefined if the worst difference says it all. */
export function headlineOf({ outcome, serial, harm, anomaly, deadlock }: RaceFinding): string | undefined {
  const orders = serial.filter(({ order }) => order.length === TASKS.length)
  // The explorer's own headline names a deadlock, and an error that was thrown or is missing.
  const throws = [outcome, ...orders.map((one) => one.outcome)].some(({ errors }) => errors.some(Boolean))
  if (harm === 'body' || deadlock !== undefined || throws || orders.length === 0) return undefined
  const raced = TASKS.map((task) => classOf(outcome, task))
  const seconds = orders.map(({ order: [, task = ''], outcome: alone }) => ({
    usual: classOf(alone, task),
    now: classOf(outcome, task),
  }))
  if (!raced.some(isDeclined) && seconds.every(({ usual, now }) => usual !== now)) {
    const fate = seconds.every(({ usual }) => isDeclined(usual)) ? 'is refused' : 'gets another answer'
    return `both succeeded; one after the other, the second ${fate}`
  }
  if (raced.includes('failure') && seconds.every(({ usual }) => usual !== 'failure'))
    return 'a request fails with a server error'
  if (harm === 'status')
    return raced.every((one) => one === 'success')
      ? 'both succeeded, but the rows are as if one had been refused'
      : undefined
  if (anomaly === 'check-then-insert') return 'both passed the check, and both inserted'
  return anomaly === 'lost update'
    ? 'one request overwrites what the other has written'
    : 'the stored data is wrong'
}

function classOf({ values }: RunOutcome, task: string): string {
  const json = values[TASKS.indexOf(task)]
  return statusClassOf(json?.startsWith('{') ? JSON.parse(json) : undefined).replace(GENERATED, '#')
}

function isDeclined(statusClass: string): boolean {
  return /^(refusal|failure)$|with an error$/.test(statusClass)
}

/** For each extension of a source file, how its usual libraries spell the SQL of a remedy. */
const SPELLINGS: Readonly<Record<string, readonly (readonly [sql: string, spelling: string])[]>> = {
  '.py': [
    ['FOR UPDATE', "lock with Django's select_for_update() or SQLAlchemy's with_for_update()"],
    ['computes the new value', "compute with Django's F() or a column expression of SQLAlchemy"],
    ['violation', 'catch IntegrityError'],
  ],
  '.rb': [
    ['FOR UPDATE', 'lock with with_lock'],
    ['computes the new value', 'compute with update_counters'],
    ['unique', 'insert with create_or_find_by'],
  ],
}

/** Adapts a remedy to the language of the steps. Without their lines, it names only SQL. */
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
