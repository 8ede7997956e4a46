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
  // A word can appear in the SQL without being a parameter: `/orders/7/cancel` may insert "cancel" into a log. So a
  // word counts as a parameter only if a query filters by it, and the framework has not reported the route's pattern.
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
