/**
 * The encoding of a step row's `result` column. A result is JSON text. The markers for compensated and
 * refused steps start with `!`, so they cannot be confused with JSON.
 */

import { errorText } from '../core/errors/error-text.ts'
import { HoldfastError } from '../core/errors/errors.ts'
import { checkArguments, isName, isObject } from '../core/validation/arguments.ts'
import { encodeResult } from '../core/validation/codec.ts'
import { encodeJson } from '../core/validation/json.ts'

/** Marks a step as compensated if its compensation arrives before the step itself. */
export const COMPENSATED_MARK = '!compensated'
const REFUSED_PREFIX = '!refused '

const RESULT_LIMIT_BYTES = 1_000_000
const REFUSAL_LIMIT_BYTES = 16_000

type StoredStepState =
  | { readonly kind: 'result'; readonly text: string | null }
  | { readonly kind: 'compensated' }
  | { readonly kind: 'refused'; readonly text: string }

export function decodeStepState(text: string | null): StoredStepState {
  if (text === COMPENSATED_MARK) return { kind: 'compensated' }
  if (text?.startsWith(REFUSED_PREFIX)) return { kind: 'refused', text: text.slice(REFUSED_PREFIX.length) }
  return { kind: 'result', text }
}

/** @throws PAYLOAD_INVALID if the result is too large */
export function encodeBarrierResult(subject: string, result: NonNullable<unknown> | null): string {
  return encodeResult(`result of ${subject}`, result, RESULT_LIMIT_BYTES) as string
}

/** @throws CONFIG_INVALID if the application has thrown a malformed refusal */
export function encodeRefusal(refusal: HoldfastError<'STEP_REFUSED'>): string {
  const { reason, details } = refusal.details
  const message = errorText(refusal)
  checkArguments(
    'STEP_REFUSED',
    isName('reason', reason),
    details === undefined || isObject('details', details),
  )
  return REFUSED_PREFIX + encodeJson('refusal of a step', { reason, message, details }, REFUSAL_LIMIT_BYTES)
}

export function decodeRefusal(text: string): HoldfastError<'STEP_REFUSED'> {
  return new HoldfastError('STEP_REFUSED', { ...JSON.parse(text), repeated: true })
}
