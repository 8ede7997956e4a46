import * as v from 'valibot'
import { HoldfastError, isHoldfastError } from '../../core/errors/errors.ts'
import { isName, isToken } from '../../core/validation/arguments.ts'
import { type EntriesOf, functionOf, resolveOptions } from '../../core/validation/option-schemas.ts'
import { type FencedLock, toFenceOptions } from './fence.ts'

export const FENCING_HEADER = 'Fencing-Token'

/**
 * Returns the header that sends a lock's token to another service:
 * `Fencing-Token: 42; name="invoice%3A42"; holder="…"`.
 *
 * The value is an item with parameters (RFC 9651). Name and holder are percent-encoded.
 * @throws CONFIG_INVALID if the lock is not exclusive
 */
export function fencingHeader(lock: FencedLock): Record<typeof FENCING_HEADER, string> {
  const { resource, token, holder } = toFenceOptions('fencingHeader', lock)
  return {
    [FENCING_HEADER]: `${token}; name="${encodeURIComponent(resource)}"; holder="${encodeURIComponent(holder)}"`,
  }
}

const HEADER = /^\s*(\d{1,19})\s*;\s*name="([^"\\]+)"\s*;\s*holder="([^"\\]+)"\s*$/

/**
 * Parses the header. Pass the result to `fence` in the transaction that writes.
 * @throws FENCING_TOKEN_INVALID
 */
export function readFencingHeader(value: string | null | undefined): FencedLock {
  if (value === null || value === undefined || value === '') {
    throw new HoldfastError('FENCING_TOKEN_INVALID', {
      status: 428,
      reason: `the request needs the header ${FENCING_HEADER}`,
    })
  }
  const [, digits = '', name = '', holder = ''] = (typeof value === 'string' && HEADER.exec(value)) || []
  const read = { token: BigInt(digits), name: decode(name), holder: decode(holder) }
  const checks = [isToken('token', read.token), isName('name', read.name, 500), isName('holder', read.holder)]
  const problem = checks.find((check) => check !== true)
  if (problem !== undefined) {
    throw new HoldfastError('FENCING_TOKEN_INVALID', {
      status: 400,
      reason: `the header ${FENCING_HEADER} cannot be read: ${problem}`,
    })
  }
  return { mode: 'exclusive', ...read }
}

function decode(text: string): string {
  try {
    return decodeURIComponent(text)
  } catch {
    return ''
  }
}

/** The parts of Express's (or Node's) request and response that the middleware uses. */
export interface FencingRequest {
  readonly headers: Readonly<Record<string, string | readonly string[] | undefined>>
  fencing?: FencedLock
}

export interface FencingResponse {
  statusCode: number
  setHeader(name: string, value: string): unknown
  end(body: string): unknown
}

export interface FencingOptions {
  /**
   * Returns the name of the resource that the request writes to. The name in the header must match. By
   * default, any name is accepted.
   */
  readonly resource?: (request: FencingRequest) => string
}

const Options = v.object({
  resource: v.optional(functionOf<FencingOptions['resource']>()),
} satisfies EntriesOf<FencingOptions>)

/**
 * Express middleware that parses the header into `request.fencing`. Responds with 428 if the header is
 * missing, and with 400 if it is malformed or names another resource.
 *
 * The middleware does not detect stale tokens: call `fence(tx, request.fencing)` in the handler's
 * transaction. With other frameworks (Hono, Fastify), pass the header's value to `readFencingHeader`.
 */
export function fencingMiddleware(options: FencingOptions = {}) {
  const { resource } = resolveOptions('fencingMiddleware', Options, options)
  return (request: FencingRequest, response: FencingResponse, next: (error?: unknown) => void): void => {
    try {
      const value = request.headers[FENCING_HEADER.toLowerCase()]
      const read = readFencingHeader(typeof value === 'string' ? value : value?.join(','))
      const wanted = resource?.(request)
      if (wanted !== undefined && read.name !== wanted) {
        throw new HoldfastError('FENCING_TOKEN_INVALID', {
          status: 400,
          reason: `the fencing token is for "${read.name}", but the request writes to "${wanted}"`,
        })
      }
      request.fencing = read
    } catch (error) {
      if (!isHoldfastError(error, 'FENCING_TOKEN_INVALID')) {
        next(error)
        return
      }
      response.statusCode = error.details.status
      response.setHeader('content-type', 'application/json')
      response.end(JSON.stringify({ error: { code: error.code, message: error.message } }))
      return
    }
    next()
  }
}
