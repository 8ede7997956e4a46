import { HoldfastError } from '../../core/errors/errors.ts'
import { isName, isToken } from '../../core/validation/arguments.ts'
import { type FencedLock, toFenceOptions } from './fence.ts'

export const FENCING_HEADER = 'Fencing-Token'

/**
 * Returns the header that sends a lock's token to another service:
 * `Fencing-Token: 42; name="invoice%3A42"; holder="…"`.
 *
 * The value is an item with parameters (RFC 9651). Name and holder are percent-encoded.
 * @throws CONFIG_INVALID if the lock is not exclusive
 * @see Kleppmann, "How to do distributed locking" (2016)
 * @example
 * ```ts
 * await fetch('http://billing/invoices/42/close', { method: 'POST', headers: fencingHeader(lock) })
 * ```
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
 * @example
 * ```ts
 * const { token, holder } = readFencingHeader(request.headers.get('fencing-token'))
 * await hf.transaction((tx) => fence(hf, tx, { resource: 'invoice:42', token, holder }))
 * ```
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
