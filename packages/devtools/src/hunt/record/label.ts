import { unescape as decoded } from 'node:querystring'
import { accessesOf } from '../../sql/accesses.ts'
import { EMPTY_CATALOG } from '../../sql/catalog.ts'
import { literalsOf } from '../../sql/format.ts'
import type { RecordedCall } from '../model.ts'

/**
 * Returns a stable name for the call's route, even if the framework provides none. Race files are named after it. A
 * path segment that the call passed to the database is treated as a parameter, so `GET /users/ada.json` becomes
 * `GET /users/*.json`. Pure.
 */
export function labelOf({
  name,
  route,
  statements,
}: Pick<RecordedCall, 'name' | 'route' | 'statements'>): string {
  const sent = statements.flatMap(({ text, values }) => [
    ...values,
    ...literalsOf(text).map((one) => one.replace(/^'|'$/g, '')),
  ])
  const lookedUp = statements
    .flatMap((one) => accessesOf(one, EMPTY_CATALOG))
    .flatMap(({ kind, keys }) => (kind === 'insert' ? [] : [...keys.values()]))
  // A plain word may be a fixed part of the route even if it is sent to the database, as when `/orders/7/cancel` logs
  // its action. So treat a word as a parameter only if the route's pattern is unknown and a query has filtered by that
  // word.
  const isParameter = (text: string, at: number): boolean =>
    /^[a-z_-]*$/i.test(text)
      ? !route && at > 1 && text !== '' && lookedUp.includes(text.toLowerCase())
      : sent.includes(text)
  return name
    .split('/')
    .map((segment, at) => {
      const parts = at === 0 ? [] : [segment, segment.replace(/\.\w+$/, '')]
      const value = parts.find((one) => isParameter(decoded(one), at))
      return value === undefined ? segment : segment.replace(value, '*')
    })
    .join('/')
}
