/** Protects against cross-site request forgery (CSRF) and DNS rebinding. */
import { isIP } from 'node:net'
import type { Exchange } from './exchange.ts'
import { HttpRefusal } from './reply.ts'

/**
 * Prevents DNS rebinding, in which a hostile site points its own domain at this server. Checks only `Host`,
 * because the hostile site can forge `X-Forwarded-Host`.
 */
export function checkHost({ host }: Exchange, origins: readonly URL[]): void {
  const name = parseUrl(`http://${host ?? ''}`)?.hostname ?? ''
  if (needsNoDns(name) || origins.some(({ hostname }) => hostname === name)) return
  throw new HttpRefusal(
    421,
    `the studio does not know the host "${name}"; add its URL to the "origins" option`,
  )
}

/**
 * Rejects requests from other sites. Read requests are checked too, because the application's CORS settings
 * might allow all origins.
 */
export function checkOrigin({ header, host, method }: Exchange, origins: readonly URL[]): void {
  const site = header('sec-fetch-site')
  if (site === 'cross-site' || site === 'same-site')
    throw new HttpRefusal(403, 'the request comes from another site')
  const origin = header('origin')
  if (origin === undefined && method === 'GET') return
  if (origins.some((known) => known.origin === origin)) return
  const url = parseUrl(origin ?? '')
  if (url !== undefined && needsNoDns(url.hostname) && url.host === host) return
  throw new HttpRefusal(
    403,
    'the Origin header is missing or unknown; add the URL of the studio to the "origins" option',
  )
}

/**
 * Requires a POST request with a JSON body. HTML forms cannot send JSON, and scripts on other sites can send
 * it only after a CORS preflight.
 */
export function checkJsonPost({ method, header }: Exchange): void {
  if (method !== 'POST') throw new HttpRefusal(405, 'an action needs POST')
  if (!/^application\/json\s*(;|$)/i.test(header('content-type') ?? ''))
    throw new HttpRefusal(415, 'the content type must be application/json')
}

function needsNoDns(hostname: string): boolean {
  return hostname === 'localhost' || isIP(hostname.replace(/^\[|\]$/g, '')) !== 0
}

function parseUrl(text: string): URL | undefined {
  return URL.canParse(text) ? new URL(text) : undefined
}
