import { unescape as decoded } from 'node:querystring'
import { accessesOf } from '../../sql/accesses.ts'
import { EMPTY_CATALOG } from '../../sql/catalog.ts'
import { literalsOf } from '../../sql/format.ts'
import type { RecordedCall } from '../model.ts'

/**
 * Replaces the segments of a path that the call has passed to the database: `GET /users/ada.json` becomes
 * `GET /users/*.json`. Not every framework names its routes, and a label must stay the same from run to run,
 * because it names race files. Pure.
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
  // A route may use its own words as values, as `/orders/7/cancel` does if it logs its action.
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
