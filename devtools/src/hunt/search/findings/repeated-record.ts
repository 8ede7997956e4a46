/**
 * Recognizes a harmless race: two requests make the same edit, and a history table records that edit twice. Pure.
 *
 * A double payment can look the same, with one idempotent update and one extra row. So the race counts as harmless only
 * if the extra row contains the edited text, and otherwise just metadata. An amount, an address or a status change is
 * treated as a real effect.
 */
import { unescape as decoded } from 'node:querystring'
import type { RaceFinding } from '../../../race/index.ts'
import { harmOf } from '../../../race/oracle/difference.ts'
import { accessesOf } from '../../../sql/accesses.ts'
import { EMPTY_CATALOG } from '../../../sql/catalog.ts'
import type { Action, HttpRequest } from '../../model.ts'
import { offsetMsOf } from './timestamps.ts'

const KEY = /(^|_)(id|pk|uuid)$|Id$/
const STATE = /status|state|stage|phase/i
/** Matches the words with which a history row describes an edit, such as `updated`. */
const EDIT = /updat|edit|chang|renam|modif/i

export function recordsHarmlessEdit(
  { difference, steps }: RaceFinding,
  calls: readonly Pick<Action, 'request'>[],
): boolean {
  const updates = steps
    .flatMap((step) => accessesOf(step, EMPTY_CATALOG))
    .filter(({ kind }) => kind === 'update')
  const edits = updates.flatMap(({ assigned }) =>
    [...assigned].filter(([, value]) => calls.every(({ request }) => isSentBy(request, value))),
  )
  if (
    edits.length === 0 ||
    updates.some(({ computes }) => computes) ||
    edits.some(([column]) => STATE.test(column))
  )
    return false
  const rowsRead = steps.flatMap(({ result }) => (result?.rows ?? []) as Record<string, unknown>[])
  const texts = edits
    .flatMap(([column, value]) => [value, ...rowsRead.map((row) => row[column])])
    .filter(isText)
  const labels = [...edits.map(([column]) => column), ...updates.map(({ table }) => table)]
  const isExplained = ([name, value]: Leaf): boolean => {
    if (value === null || typeof value === 'boolean' || KEY.test(name) || offsetMsOf(value) !== undefined)
      return true
    if (!isText(value)) return value === ''
    const rest = texts.reduce((text, known) => text.replaceAll(known, ''), value)
    return rest === '' || labels.includes(rest.toLowerCase()) || (EDIT.test(rest) && !/\d/.test(rest))
  }
  return (difference?.changes ?? []).every((change) => {
    if (change.kind !== 'surplus row') return harmOf(change) === 'body'
    const leaves = leavesOf('', change.values)
    return (
      leaves.every(isExplained) &&
      leaves.some(([, value]) => isText(value) && texts.some((text) => value.includes(text)))
    )
  })
}

/** True if `value` is a string that occurs in the request's URL or body, either as it is or form-encoded. */
export function isSentBy(request: HttpRequest | undefined, value: unknown): boolean {
  const plain = (text: string) => text.replaceAll('+', ' ')
  return isText(value) && plain(decoded(`${request?.url} ${request?.body}`)).includes(plain(value))
}

type Leaf = readonly [name: string, value: unknown]

function leavesOf(name: string, value: unknown): Leaf[] {
  if (typeof value !== 'object' || value === null) return [[name, value]]
  return Object.entries(value).flatMap(([inner, item]) => leavesOf(Array.isArray(value) ? name : inner, item))
}

/** True for a string with a letter. False for numbers and booleans, even if a driver has sent them as strings. */
function isText(value: unknown): value is string {
  return typeof value === 'string' && /\p{L}/u.test(value) && !/^(true|false|t|f)$/.test(value)
}
