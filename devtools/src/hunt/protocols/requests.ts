/** Turns an incoming HTTP request into its recorded form. Pure. */
import { isUtf8 } from 'node:buffer'
import type { IncomingMessage } from 'node:http'
import type { HttpRequest } from '../model.ts'

const ASSET = /^[^?]*\.(m?js|css|map|png|jpe?g|gif|svg|ico|webp|woff2?)(\?|$)/
/** Transport headers, which are not recorded because they do not apply to a replayed request. */
const TRANSPORT = /^(:.*|connection|keep-alive|content-length|transfer-encoding|accept-encoding|expect)$/

export function isAsset({ method, url = '' }: IncomingMessage): boolean {
  return method === 'GET' && ASSET.test(url)
}

export function withoutTransport<T>(headers: Readonly<Record<string, T>>): Record<string, T> {
  return Object.fromEntries(Object.entries(headers).filter(([name]) => !TRANSPORT.test(name)))
}

export function requestOf(
  { method = 'GET', url = '/', headers }: Pick<IncomingMessage, 'method' | 'url' | 'headers'>,
  body: Buffer,
): HttpRequest {
  const kept = Object.entries(withoutTransport(headers)).map(([name, value]) => [name, String(value)])
  const encoding = isUtf8(body) ? 'utf8' : 'base64'
  return { method, url, headers: Object.fromEntries(kept), body: body.toString(encoding), encoding }
}

/** Names a request by the pattern of its route, or else by its path. */
export function requestNameOf({ method, url }: HttpRequest, pattern: string | undefined): string {
  const path = !pattern || pattern.includes('*') ? url.replace(/\?.*/s, '') : pattern
  return `${method} ${path}`
}

export function segmentsOf(url: string): string[] {
  return url.replace(/\?.*/s, '').split('/')
}

/** True if a request fits a pattern such as `POST /orders/*`. */
export function fits({ method, url = '' }: Pick<IncomingMessage, 'method' | 'url'>, pattern = ''): boolean {
  const own = segmentsOf(`${method} ${url}`)
  const wanted = pattern.split('/')
  return own.length === wanted.length && wanted.every((one, at) => one === '*' || one === own[at])
}
