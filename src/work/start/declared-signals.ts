/**
 * Checks signals against the saga's option `signals`. Without that check, a signal with a misspelled name
 * would be stored, and never received.
 */
import { checkArguments, show } from '../../core/validation/arguments.ts'
import { checkSchema, type StandardSchemaV1 } from '../../core/validation/standard-schema.ts'
import type { SignalSchemas } from '../definition/message-options.ts'

/**
 * Returns the schema of the signal `name`, or undefined if the saga declares no signals.
 * @throws CONFIG_INVALID if the saga declares signals, and `name` is not among them
 */
export function schemaOfSignal(
  call: string,
  signals: SignalSchemas | undefined,
  name: string,
): StandardSchemaV1 | undefined {
  if (signals === undefined) return undefined
  checkArguments(
    call,
    Object.hasOwn(signals, name) ||
      `the saga has no signal ${show(name)} (known: ${Object.keys(signals).join(', ') || 'none'})`,
  )
  return signals[name]
}

/**
 * Checks a signal before it is sent. The payload is stored as it was given, so that only `receive` applies
 * the schema's transformations.
 * @throws CONFIG_INVALID or PAYLOAD_INVALID
 */
export async function checkSignal(
  call: string,
  signals: SignalSchemas | undefined,
  name: string,
  payload: unknown,
): Promise<void> {
  const schema = schemaOfSignal(call, signals, name)
  if (schema !== undefined) await checkSchema(`signal "${name}"`, schema, payload)
}
