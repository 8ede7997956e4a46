/**
 * The limit on the depth of a stored value. Without it, the depth that works would depend on the stack and the JIT,
 * so a value that one process has stored could fail in another. Python has the same limit.
 */
import { HoldfastError } from '../errors/errors.ts'

export const NESTING_MAX = 500

/** The limit for a message of Holdfast's own, which leaves room for the envelope around a value. */
export const ENVELOPE_NESTING_MAX = 2 * NESTING_MAX

export const TOO_DEEP = `the value is nested more than ${NESTING_MAX} levels deep`

export function nestingError(subject: string): HoldfastError {
  return new HoldfastError('PAYLOAD_INVALID', { subject, issues: [{ path: '$', message: TOO_DEEP }] })
}

/** Checks a value that no encoder has seen. It uses no recursion, and visits each object once. */
export function isTooDeep(value: unknown): boolean {
  const seen = new Set<unknown>()
  const isNew = (member: unknown): member is object =>
    typeof member === 'object' &&
    member !== null &&
    !ArrayBuffer.isView(member) &&
    !seen.has(member) &&
    !!seen.add(member)
  let level = [value].filter(isNew)
  for (let depth = 0; depth < NESTING_MAX && level.length > 0; depth++)
    level = level.flatMap((container) => Object.values(container).filter(isNew))
  return level.length > 0
}
