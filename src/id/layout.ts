import * as v from 'valibot'
import { type Check, checkArguments, isObject, show } from '../core/validation/arguments.ts'
import { valueThat } from '../core/validation/option-schemas.ts'

/** The parts of a decoded id: its generator, and its position in that generator's sequence. */
export interface IdParts {
  /** The number of the generator, from 0 to 65,535. */
  readonly instance: number
  /** The position in the generator's sequence, from 0 to 2^48 - 1. */
  readonly sequence: bigint
}

export const INSTANCE_MAX = 0xffff
export const SEQUENCE_MAX = 2n ** 48n - 1n
export const ID_MAX = 2n ** 64n - 1n

/** Validates a permutation key. Keys are secret, so the error message does not include the value. */
export const permutationKey = v.custom<bigint>(
  (value) => isId('key', value) === true,
  'must be a bigint from 0 to 2^64 - 1',
)

export const sequenceNumber = valueThat<bigint>(
  'a bigint from 0 to 2^48 - 1',
  (value) => isSequence('sequence', value) === true,
)

/**
 * Returns `instance << 48 | sequence`, the input of the permutation.
 * @throws CONFIG_INVALID if a part is out of range
 */
export function composeRaw(parts: IdParts): bigint {
  checkArguments('id', isObject('parts', parts))
  const { instance, sequence } = parts
  checkArguments('id', isInstance('instance', instance), isSequence('sequence', sequence))
  return (BigInt(instance) << 48n) | sequence
}

/** @throws CONFIG_INVALID when `raw` is not an unsigned 64-bit integer */
export function splitRaw(raw: bigint): IdParts {
  checkId('raw', raw)
  return { instance: Number(raw >> 48n), sequence: raw & SEQUENCE_MAX }
}

export function checkId(name: string, id: bigint): void {
  checkArguments('id', isId(name, id))
}

function isId(name: string, id: unknown): Check {
  return (
    (typeof id === 'bigint' && id >= 0n && id <= ID_MAX) ||
    `${name} must be a bigint from 0 to 2^64 - 1, got ${typeof id === 'bigint' ? id : typeof id}`
  )
}

function isInstance(name: string, instance: unknown): Check {
  return (
    (Number.isInteger(instance) && (instance as number) >= 0 && (instance as number) <= INSTANCE_MAX) ||
    `${name} must be a whole number from 0 to ${INSTANCE_MAX}, got ${show(instance)}`
  )
}

function isSequence(name: string, sequence: unknown): Check {
  return (
    (typeof sequence === 'bigint' && sequence >= 0n && sequence <= SEQUENCE_MAX) ||
    `${name} must be a bigint from 0 to 2^48 - 1, got ${typeof sequence === 'bigint' ? sequence : typeof sequence}`
  )
}
