import { unescape as decoded } from 'node:querystring'
import { accessesOf } from '../../sql/accesses.ts'
import { EMPTY_CATALOG } from '../../sql/catalog.ts'
import { literalsOf } from '../../sql/format.ts'
import type { RecordedCall } from '../model.ts'

/**
 * Returns a name for the call's route. Replaces each segment of the path that the call has passed to the database, and
 * that is therefore a parameter: `GET /users/ada.json` becomes `GET /users/*.json`. Not every framework names its
 * routes, and the name must stay the same from run to run, because race files are named after it. Pure.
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
  // its action. So a word counts only if the route's pattern is unknown, and a query has searched for the word.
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
