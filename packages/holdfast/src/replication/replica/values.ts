/**
 * Applies a collection's schema, as for events: the writer checks the JSON that it stores, and each reader gets
 * the output of its own schema. A value is never refused on arrival, because members can run different code.
 */

import { encodeJson } from '../../core/validation/json.ts'
import { checkSchema } from '../../core/validation/standard-schema.ts'
import { toCheckedJson } from '../../messaging/checked-json.ts'
import { runSteps } from '../../store/transaction/steps.ts'
import type { Collection } from './collection.ts'
import {
  applyPolicy,
  decodeRecordValue,
  encodeRecordValue,
  latest,
  type Reading,
  type RecordVersion,
  readRecord,
  versionsOf,
} from './policy.ts'
import type { RecordState } from './record-state.ts'

/** Returns the JSON value to store. @throws PAYLOAD_INVALID if this member could not read it again */
export async function encodeValue(
  { name, merge, schema }: Collection,
  value: unknown,
  maxBytes: number,
): Promise<unknown> {
  const subject = `value of "${name}"`
  if (schema !== undefined)
    return JSON.parse((await runSteps(toCheckedJson(subject, schema, value, maxBytes))).json)
  const json = JSON.parse(encodeJson(subject, encodeRecordValue(merge, value), maxBytes))
  decodeRecordValue(merge, json)
  return json
}

/** @throws PAYLOAD_INVALID if a version that the policy needs is invalid here; REPLICA_MERGE_FAILED */
export async function readValue({ name, merge, schema }: Collection, state: RecordState): Promise<Reading> {
  if (schema === undefined) return readRecord(state, merge)
  const stored = versionsOf(state, merge)
  const versions: RecordVersion[] = []
  for (const version of stored) {
    try {
      // A schema may change its input.
      const value = version.deleted
        ? undefined
        : await checkSchema(`value of "${name}"`, schema, structuredClone(version.value))
      versions.push({ ...version, value })
    } catch (error) {
      if (merge !== 'last-writer-wins' || version === latest(stored)) throw error
      versions.push({ ...version, value: undefined })
    }
  }
  return applyPolicy(versions, merge)
}
