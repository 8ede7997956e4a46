import { HoldfastError } from '../core/errors/errors.ts'
import { encodeJson } from '../core/validation/json.ts'
import { checkSchema, type StandardSchemaV1 } from '../core/validation/standard-schema.ts'
import { type Steps, wait } from '../store/transaction/steps.ts'
import { withExponents } from './bigint-json.ts'
import { keepsAllFields, stripFields } from './strip-fields.ts'

/**
 * Encodes an event or a replicated record, and checks that a reader with the same schema can read the JSON.
 * `output` is the value that such a reader gets.
 * @throws PAYLOAD_INVALID
 */
export function* toCheckedJson(
  subject: string,
  schema: StandardSchemaV1,
  value: unknown,
  maxBytes: number,
): Steps<{ readonly json: string; readonly output: unknown }> {
  // Encode the input, not the schema's output. The reader applies the schema again.
  const json = withExponents(encodeJson(subject, value, maxBytes))
  checkSize(subject, json, maxBytes)
  const checked = checkSchema(subject, schema, JSON.parse(json), value)
  // The caller may change `value` while an asynchronous schema runs.
  if (!(checked instanceof Promise) && keepsAllFields(value, checked)) return { json, output: checked }
  const output = yield* wait(checked)
  const whole = JSON.parse(json)
  const reduced = yield* stripFields(subject, schema, whole, output)
  return { json: reduced === whole ? json : withExponents(JSON.stringify(reduced)), output }
}

export function checkSize(subject: string, payload: string | Uint8Array, limit: number): void {
  const bytes = Buffer.byteLength(payload)
  if (bytes <= limit) return
  const message = `the encoded value has ${bytes} bytes; the limit is ${limit}`
  throw new HoldfastError('PAYLOAD_INVALID', { subject, issues: [{ path: '$', message }] })
}
