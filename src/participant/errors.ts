/** Additional information about a refusal. It is stored and sent as JSON, so keep it small. */
export type RefusalDetails = Readonly<Record<string, unknown>>

const OUT_OF_ORDER_CODES = ['STEP_COMPENSATED', 'STEP_CONFIRMED', 'STEP_NOT_TRIED'] as const

/** The error codes for phases of a step that arrive in an invalid order. */
export type OutOfOrderCode = (typeof OUT_OF_ORDER_CODES)[number]

export function isOutOfOrderCode(code: unknown): code is OutOfOrderCode {
  return OUT_OF_ORDER_CODES.includes(code as OutOfOrderCode)
}

const ANSWERED = Symbol.for('holdfast.answered')

/**
 * Marks a refusal as a participant's response to one call. Such a refusal does not prove that the calling step had no
 * effect before that call.
 */
export function asAnswer<Refusal extends Error>(refusal: Refusal): Refusal {
  return Object.defineProperty(refusal, ANSWERED, { value: true })
}

export function isAnswer(refusal: Error): boolean {
  return ANSWERED in refusal
}
