import { cut } from '../../../race/report/escape-text.ts'
import type { HttpRequest } from '../../model.ts'

const SECRET_NAME =
  /passw|passphrase|passcode|pwd|(?<![a-z])pass(?![a-z])|secret|token|api[_-]?key|credential/i
/** Matches one token of JSON: a string (with its colon, if it is a field's name), a bracket, or any other value. */
const JSON_TOKEN = /("(?:[^"\\]|\\.)*")(\s*:\s*)?|[{}[\]]|[^\s",{}[\]]+/g
const MAX_BODY = 2_000

/**
 * Returns the request's body for the report. Hides the fields that look secret, because a report is often published
 * with the results of a build.
 */
export function shownBody(request: HttpRequest | undefined): string {
  if (request === undefined) return ''
  if (request.encoding !== 'utf8') return '(binary data)'
  const body = request.headers['content-type']?.startsWith('multipart/') ? asForm(request.body) : request.body
  // Apply both filters to every body: a form's field can hold JSON, and JSON can hold a URL with a query.
  return cut(hiddenInForm(hiddenInJson(body)), MAX_BODY)
}

/**
 * Hides the values of secret fields. Does not parse the JSON, because that would round large numbers and throw on a
 * malformed body.
 */
function hiddenInJson(json: string): string {
  let shown = ''
  /** The index of the first character of `json` that has been neither copied to `shown` nor hidden. */
  let from = 0
  /** The nesting depth inside a secret value, which may be an object or an array. Undefined outside such a value. */
  let depth: number | undefined
  for (const { 0: token, 1: text = '', 2: colon, index } of json.matchAll(JSON_TOKEN)) {
    const end = index + token.length
    if (depth !== undefined) {
      depth += Number('{['.includes(token)) - Number('}]'.includes(token))
      if (depth <= 0) [from, depth] = [end, undefined]
    } else if (colon !== undefined && SECRET_NAME.test(text)) {
      shown += `${json.slice(from, end)}"…"`
      depth = 0
    }
  }
  return depth === undefined ? shown + json.slice(from) : shown
}

function hiddenInForm(form: string): string {
  return form.replace(/(?<=^|[?&])([\w.%[\]-]+)=[^&]*/g, (field, name) =>
    SECRET_NAME.test(name) ? `${name}=…` : field,
  )
}

function asForm(multipart: string): string {
  const parts = [...multipart.matchAll(/ name="([^"]*)"[\s\S]*?\r\n\r\n([\s\S]*?)\r\n--/g)]
  return parts.map(([, name, value = '']) => `${name}=${value.replaceAll('&', '%26')}`).join('&')
}
