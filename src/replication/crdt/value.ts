import { encodeJson } from '../../core/validation/json.ts'

/** The maximum size of a value, encoded as JSON. */
const VALUE_BYTES_MAX = 1_048_576

/**
 * Copies a value through JSON. The copy equals the value that other replicas will decode, and later changes
 * to the original do not affect it.
 * @throws PAYLOAD_INVALID if the value is not JSON or exceeds 1 MiB
 */
export function copyAsJson<T>(value: T): T {
  return JSON.parse(encodeJson('value to merge', value, VALUE_BYTES_MAX)) as T
}
