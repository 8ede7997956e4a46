/** Finds the credentials in requests and responses. Pure. */
import type { HttpRequest, IssuedCredentials } from '../model.ts'

const IDENTIFYING = /cookie|auth|token|csrf|xsrf|session|api-?key|user|customer/
/** Matches a possible token. Values under 8 characters are ignored, because they can match by accident. */
const TOKEN = /^[\w.%+/=~:-]{8,}$/

/** Returns the headers that identify the sender of the request. */
export function credentialHeaders(request: HttpRequest | undefined): Record<string, string> {
  const headers = Object.entries(request?.headers ?? {})
  return Object.fromEntries(
    headers.filter(([name]) => IDENTIFYING.test(name) && !/^(user-agent|sec-)/.test(name)),
  )
}

/** Returns a string that is equal for requests of one session, or '' for a request without credentials. */
export function userOf(request: HttpRequest | undefined): string {
  return Object.values(credentialHeaders(request)).join('\n')
}

/** Returns a copy of `request` with the credentials of `other`. */
export function withCredentialsOf(request: HttpRequest, other: HttpRequest): HttpRequest {
  const own = credentialHeaders(request)
  const rest = Object.entries(request.headers).filter(([name]) => !(name in own))
  return { ...request, headers: { ...Object.fromEntries(rest), ...credentialHeaders(other) } }
}

export function issuedBy(headers: Readonly<Record<string, unknown>>, body: string): IssuedCredentials {
  const cookies = [headers['set-cookie'] ?? []].flat().map((line) => /^([^=]+)=([^;]*)/.exec(String(line)))
  const fields = [...body.matchAll(/"(\w*(?:token|jwt|session|key|csrf)\w*)"\s*:\s*"([^"]+)"/gi)]
  const all = [
    ...cookies.map((match) => [`cookie ${match?.[1]}`, match?.[2]]),
    ...fields.map((match) => [`field ${match[1]}`, match[2]]),
    ...Object.entries(headers).filter(([name]) => name !== 'set-cookie' && IDENTIFYING.test(name)),
  ]
  return Object.fromEntries(all.filter(([, value]) => typeof value === 'string' && TOKEN.test(value)))
}

export function usesIssued(request: HttpRequest | undefined, issued: IssuedCredentials = {}): boolean {
  const identity = userOf(request)
  return Object.values(issued).some((token) => identity.includes(token))
}

/** Replaces the credentials from the recorded login with the credentials from a new login. */
export function withRenewedCredentials(
  request: HttpRequest,
  before: IssuedCredentials,
  now: IssuedCredentials,
): HttpRequest {
  const renew = (text: string): string =>
    Object.entries(before).reduce(
      (result, [place, token]) => result.replaceAll(token, now[place] ?? token),
      text,
    )
  const headers = Object.entries(request.headers).map(([name, value]) => [name, renew(value)])
  return { ...request, headers: Object.fromEntries(headers), body: renew(request.body) }
}
