/**
 * Rewrites a request, the *guest*, so that it addresses the same rows as a call of another test, the *host*. This is
 * called *moving* the request into that test. Pure.
 *
 * The guest's SQL shows which values of its request are keys, and of which columns. The host's SQL shows which row of
 * that table it uses. Each key is replaced by the value of that row. This is a guess. The search rejects a wrong one by
 * running both calls serially first: the guest must still succeed, commit, and use a row that the host uses.
 */
import { unescape as decoded } from 'node:querystring'
import type { HttpRequest, RecordedCall } from '../model.ts'
import { userOf, withCredentialsOf, withRenewedCredentials } from '../record/credentials.ts'
import { comparable, rowsOf, type Use, usesOf } from './uses.ts'

export type ObservedCall = Pick<RecordedCall, 'request' | 'statements' | 'state'>

interface Exchange {
  readonly table: string
  readonly column: string
  readonly from: string | undefined
  readonly to: string
}

/**
 * Returns the replacement for a value of a request. `name` is the value's field, or the preceding segment of the path.
 */
type Replace = (value: string, name: string, isInPath?: boolean) => string

/**
 * A value shorter than this, such as a quantity of 1, can equal a key by accident. It is replaced only if it is in the
 * URL path, or if its field name suggests a key.
 */
const DISTINCTIVE_LENGTH = 5
const KEY_NAME = /(^|[^a-z])(id|pk)s?\W*$|I[dD]s?$/

export function moved(guest: ObservedCall, host: ObservedCall): HttpRequest {
  const exchanges = exchangesOf(guest, host)
  const replace: Replace = (value, name, isInPath = false) => {
    const fitting = exchanges.filter(({ from }) => from === comparable(value))
    const stem = stemOf(name)
    const named = fitting.find(
      ({ table, column }) => stem !== '' && (stemOf(table).endsWith(stem) || stemOf(column) === stem),
    )
    const isKey = isInPath || KEY_NAME.test(name) || value.length >= DISTINCTIVE_LENGTH
    return (named ?? (isKey ? fitting[0] : undefined))?.to ?? value
  }
  const given = guest.request as HttpRequest
  const headers = Object.entries(given.headers).map(([name, text]) => [
    name,
    text.replace(/[^\s;=]+/g, (word) => replace(word, name)),
  ])
  const request = {
    ...given,
    url: inUrl(given.url, replace),
    body: inBody(given, replace),
    headers: Object.fromEntries(headers),
  }
  return userOf(host.request) === '' ? request : withCredentialsOf(request, host.request as HttpRequest)
}

/**
 * Returns the request of `guest`, with its tokens replaced by those from the test that sent `host`. For example, a
 * token from `POST /login` becomes the last token that `POST /login` returned before `host` ran.
 *
 * This is separate from `moved`, which finds ids through the SQL and so cannot see those inside a token. Copying the
 * credentials of `host` is not enough either, because it may have none.
 */
export function withTokensOf(
  guest: RecordedCall,
  host: RecordedCall,
  calls: readonly RecordedCall[],
): HttpRequest {
  const issuersBefore = ({ id, script }: RecordedCall) =>
    calls.filter((one) => one.id < id && one.script === script && Object.keys(one.issued ?? {}).length > 0)
  const latest = new Map(issuersBefore(host).map(({ name, issued }) => [name, issued]))
  return issuersBefore(guest).reduce(
    (request, { name, issued = {} }) => withRenewedCredentials(request, issued, latest.get(name) ?? {}),
    guest.request as HttpRequest,
  )
}

/** Returns `post` for `posts`, `postId` and `post_id`. */
function stemOf(name: string): string {
  return name
    .toLowerCase()
    .replace(/[^a-z]/g, '')
    .replace(/(ids?|ies|e?s|e|y)+$/, '')
}

/**
 * Sorts the call's table accesses by how likely they are to identify the row that the call is about. Writes come before
 * reads, and later statements before earlier ones, because a request begins by reading its session.
 */
function byRelevance(call: ObservedCall): Use[] {
  return usesOf(call)
    .reverse()
    .sort((a, b) => Number(b.writes) - Number(a.writes))
}

function exchangesOf(guest: ObservedCall, host: ObservedCall): Exchange[] {
  const theirs = byRelevance(host)
  return byRelevance(guest).flatMap(({ table, keys, inserts, rows }) => {
    const same = theirs.filter((use) => use.table === table)
    const row = same.find((use) => use.rows.length > 0)?.rows[0]
    const present = rowsOf(host.state, table)
    return [...keys].flatMap(([column, key]) => {
      const from = comparable(key)
      const named = same.find((use) => use.keys.has(column) && use.rows.length === 0)?.keys.get(column)
      const exists = () => present.some((one) => comparable(one[column]) === from)
      let to: string | null | undefined
      if (rows.length > 0) to = row?.[column] ?? named ?? (exists() ? undefined : present.at(-1)?.[column])
      else if (KEY_NAME.test(column) && column !== 'id') to = named ?? row?.[column]
      // The request being rewritten looked up a value and found no row, as when checking that a name is available. Give
      // it the name that the other request checked, so that both compete for it.
      else if (!inserts) to = named
      return typeof to === 'string' ? { table, column, from, to } : []
    })
  })
}

function inUrl(url: string, replace: Replace): string {
  const [path = '', ...query] = url.split('?')
  const segments = path.split('/').map((segment, at, all) => {
    const inPath = (text: string) => inEncoded(text, (value) => replace(value, all[at - 1] ?? '', true))
    return inPath(segment) === segment ? segment.replace(/^.+(?=\.\w+$)/, inPath) : inPath(segment)
  })
  return [segments.join('/'), ...query.map((text) => inForm(text, replace))].join('?')
}

function inBody({ body, encoding, headers }: HttpRequest, replace: Replace): string {
  if (encoding !== 'utf8') return body
  if (/^\s*[[{]/.test(body)) return inJson(body, replace)
  if (!headers['content-type']?.startsWith('multipart/')) return inForm(body, replace)
  return body.replace(
    /( name="([^"]*)"\r\n\r\n)([^\r]*)/g,
    (_, head, name, value) => head + replace(value, name),
  )
}

function inForm(text: string, replace: Replace): string {
  return text.replace(/(?<=^|&)([^&=]+)=([^&]*)/g, (_, name, encoded) => {
    const change = (value: string) =>
      value.startsWith('{') ? inJson(value, replace) : replace(value, decoded(name))
    return `${name}=${inEncoded(encoded, change)}`
  })
}

/** Replaces the values of a JSON text without parsing it, because parsing would round large ids. */
function inJson(text: string, replace: Replace): string {
  let name = ''
  return text.replace(
    /"((?:[^"\\]|\\.)*)"(\s*:)?|-?\d[\d.e+-]*/g,
    (token, string?: string, colon?: string) => {
      if (colon !== undefined) name = string ?? ''
      const value = string ?? token
      const next = colon === undefined ? replace(value, name) : value
      if (next === value) return token
      return string === undefined && /^\d+$/.test(next) ? next : JSON.stringify(next)
    },
  )
}

function inEncoded(text: string, change: (value: string) => string): string {
  const next = change(decoded(text))
  return next === decoded(text) ? text : encodeURIComponent(next)
}
