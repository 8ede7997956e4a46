import { toInspectable } from '../core/thrown.ts'
import { toPlainValue } from './plain-value.ts'

/** An error in a form that can be sent to another thread or process. */
export interface SerializedRaceError {
  readonly name: string
  readonly message: string
  readonly stack?: string | undefined
  readonly fields: Readonly<Record<string, unknown>>
  readonly cause?: SerializedRaceError | undefined
}

/** The fields that callers use to recognize an error. */
const FIELDS = ['code', 'errcode', 'rawCode', 'outcome', 'details'] as const

/** The maximum length of a chain of causes. */
const DEPTH_MAX = 8

export function serializeRaceError(thrown: unknown, depth = 0): SerializedRaceError {
  const error = toInspectable(thrown)
  if (!(error instanceof Error)) return { name: 'Error', message: thrownValueText(error), fields: {} }
  const values = error as unknown as Record<string, unknown>
  const fields = Object.fromEntries(
    FIELDS.flatMap((name) => (values[name] === undefined ? [] : [[name, toPlainValue(values[name])]])),
  )
  const { name, message, stack, cause } = error
  return {
    name: String(name),
    message: String(message),
    stack: stack === undefined ? undefined : String(stack),
    fields,
    ...(cause !== undefined && depth < DEPTH_MAX && { cause: serializeRaceError(cause, depth + 1) }),
  }
}

/** Returns a text for a thrown value that is not an Error. */
export function thrownValueText(thrown: unknown): string {
  return typeof thrown === 'string' ? thrown : (JSON.stringify(toPlainValue(thrown)) ?? String(thrown))
}

export function deserializeRaceError({ name, message, stack, fields, cause }: SerializedRaceError): Error {
  const error =
    cause === undefined ? new Error(message) : new Error(message, { cause: deserializeRaceError(cause) })
  return Object.assign(error, fields, { name, ...(stack === undefined ? {} : { stack }) })
}
