/**
 * Applies a collection's schema, as for events: the writer checks the JSON that it stores, and each reader gets
 * the output of its own schema. A value is never rejected on arrival, because members can run different code.
 */

import { isDeepStrictEqual } from 'node:util'
import { HoldfastError, isHoldfastError } from '../../core/errors/errors.ts'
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

interface UpdateInput {
  readonly input: unknown
  /** With a schema, the stored JSON that `input` was read from. Undefined if a merge has computed a new value. */
  readonly source: unknown
}

/**
 * Returns the value to pass to the `change` function of `update`. It must be a valid input of the schema,
 * because the function's result is stored, and parsed again on every read.
 *
 * The schema's output is preferred, because it has defaults and coercions applied. It is used only if parsing
 * it again leaves it unchanged. Otherwise a transform would apply twice, so the stored input is returned.
 * @throws REPLICA_SIBLINGS if the concurrent versions cannot be represented by one input; the errors of
 *   `readValue`
 */
export async function readInput(collection: Collection, state: RecordState): Promise<UpdateInput> {
  const { name, merge, schema } = collection
  const { exists, value, values, versions } = await readValue(collection, state)
  if (values.length > 1)
    throw new HoldfastError('REPLICA_SIBLINGS', { collection: name, siblings: values.length })
  if (schema === undefined || !exists) return { input: value, source: undefined }
  const all = versionsOf(state, merge)
  const isSource = (version: RecordVersion) => !version.deleted && isDeepStrictEqual(version.value, value)
  const chosen = merge === 'last-writer-wins' ? latest(all) : all[versions.findIndex(isSource)]
  const source = chosen?.value
  const isUnchanged = async () =>
    isDeepStrictEqual(await checkSchema(name, schema, structuredClone(value)), value)
  if (await isUnchanged().catch(() => false)) return { input: value, source }
  if (chosen === undefined)
    throw new HoldfastError('REPLICA_SIBLINGS', { collection: name, siblings: versions.length })
  return { input: source, source }
}

/** @throws PAYLOAD_INVALID if a version that the policy needs is invalid here; REPLICA_MERGE_FAILED */
export async function readValue(collection: Collection, state: RecordState): Promise<Reading> {
  const versions = await readVersions(collection, state).catch((error: unknown) => {
    if (!isHoldfastError(error, 'PAYLOAD_INVALID')) throw error
    const remedy =
      'if newer code has written this value, deploy that code here; ' +
      "to discard the value at all members, call update() with { onUnreadable: 'replace' }"
    throw new HoldfastError('PAYLOAD_INVALID', { ...error.details, remedy }, { cause: error.cause })
  })
  return applyPolicy(versions, collection.merge)
}

/** Removes the versions that keep this member from reading the record. */
export async function withoutUnreadable(collection: Collection, state: RecordState): Promise<RecordState> {
  const isReadable = (alive: RecordState['alive']) =>
    readVersions(collection, { ...state, alive }).then(
      () => true,
      (error: unknown) => (isHoldfastError(error, 'PAYLOAD_INVALID') ? false : Promise.reject(error)),
    )
  if (await isReadable(state.alive)) return state
  // Under `last-writer-wins`, only the winning version can make the record unreadable. Discard the losing
  // versions too, so that an overwritten value does not reappear.
  const candidates = collection.merge === 'last-writer-wins' ? [] : state.alive
  const verdicts = await Promise.all(candidates.map((dot) => isReadable([dot])))
  return { ...state, alive: candidates.filter((_, index) => verdicts[index]) }
}

async function readVersions(collection: Collection, state: RecordState): Promise<RecordVersion[]> {
  const { name, merge, schema } = collection
  const stored = decodeVersions(collection, state)
  if (schema === undefined) return stored
  const versions: RecordVersion[] = []
  for (const version of stored) {
    try {
      // Copy the value, because a schema may mutate its input.
      const value = version.deleted
        ? undefined
        : await checkSchema(`value of "${name}"`, schema, structuredClone(version.value))
      versions.push({ ...version, value })
    } catch (error) {
      if (merge !== 'last-writer-wins' || version === latest(stored)) throw error
      versions.push({ ...version, value: undefined })
    }
  }
  return versions
}

/** The `decode` of a custom `Mergeable` can throw any error. */
function decodeVersions({ name, merge }: Collection, state: RecordState): RecordVersion[] {
  try {
    return versionsOf(state, merge)
  } catch (cause) {
    if (isHoldfastError(cause, 'PAYLOAD_INVALID')) throw cause
    const issues = [{ path: '$', message: 'decode() has thrown' }]
    throw new HoldfastError('PAYLOAD_INVALID', { subject: `value of "${name}"`, issues }, { cause })
  }
}
