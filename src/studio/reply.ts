import type { Log } from '../core/diagnostics/log.ts'
import { errorText } from '../core/errors/error-text.ts'
import { isHoldfastError } from '../core/errors/errors.ts'

export interface StudioReply {
  readonly status: number
  readonly headers: Readonly<Record<string, string>>
  readonly body: string | Buffer
}

export const CONTENT_POLICY =
  "default-src 'none'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"

export const SECURITY_HEADERS = {
  'cache-control': 'no-store',
  'content-security-policy': CONTENT_POLICY,
  'cross-origin-opener-policy': 'same-origin',
  'cross-origin-resource-policy': 'same-origin',
  'referrer-policy': 'same-origin',
  'x-content-type-options': 'nosniff',
  'x-frame-options': 'DENY',
}

/** Thrown to reject a request with an HTTP status. The handler catches it and sends the reply. */
export class HttpRefusal extends Error {
  readonly status: number

  constructor(status: number, message: string) {
    super(message)
    this.status = status
  }
}

export function jsonReply(status: number, value: unknown): StudioReply {
  const headers = { ...SECURITY_HEADERS, 'content-type': 'application/json; charset=utf-8' }
  return { status, headers, body: JSON.stringify(value ?? null) }
}

/** The errors that the request has caused, each with its status. All others are server errors. */
const CLIENT_ERRORS: ReadonlyMap<string, number> = new Map([
  ['PAYLOAD_INVALID', 400],
  ['NAME_UNKNOWN', 404],
  ['WORK_NOT_FOUND', 404],
  ['WORK_STATE', 409],
])

/** Converts an error to a reply. Unknown errors are logged but not sent, because they may contain secrets. */
export function errorReply(error: unknown, log: Log): StudioReply {
  if (error instanceof HttpRefusal) return jsonReply(error.status, { message: errorText(error) })
  if (isHoldfastError(error, 'CONFIG_INVALID')) return jsonReply(400, { message: errorText(error) })
  if (isHoldfastError(error) && CLIENT_ERRORS.has(error.code))
    return jsonReply(CLIENT_ERRORS.get(error.code) as number, { code: error.code, message: errorText(error) })
  log.warn('studio request failed', { error })
  if (isHoldfastError(error)) return jsonReply(503, { code: error.code, message: errorText(error) })
  return jsonReply(500, { message: 'the request failed; see the server log for the cause' })
}
