import { HoldfastError } from '../../core/errors/errors.ts'
import { isName } from '../../core/validation/arguments.ts'
import { encodeJson } from '../../core/validation/json.ts'
import { ENVELOPE_NESTING_MAX } from '../../core/validation/nesting.ts'
import { withExponents } from '../../messaging/bigint-json.ts'
import { EncodedPayload } from '../../messaging/outbox/message.ts'
import {
  decodeHlcTimestamp,
  decodeVector,
  encodeHlcTimestamp,
  type HlcTimestamp,
  type ReplicaId,
} from '../crdt/index.ts'
import { type RecordId, type RecordState, recordState } from './record-state.ts'

/** A message between members, sent on the topic of their replica set. A `pulse` is a heartbeat. */
type ReplicaMessage =
  | ({
      readonly kind: 'change'
      readonly from: ReplicaId
      /** The time of the write, on the sender's hybrid clock. */
      readonly at: HlcTimestamp
      readonly state: RecordState
      /** The id of the change, if the sender wants each member to acknowledge it. */
      readonly ack: string | undefined
    } & RecordId)
  | { readonly kind: 'ack'; readonly from: ReplicaId; readonly change: string; readonly to: ReplicaId }
  | { readonly kind: 'pulse'; readonly from: ReplicaId }

export function topicOf(set: string): string {
  return `replica.${set}`
}

export function outboxName(set: string): string {
  return set === 'default' ? 'replica' : `replica.${set}`
}

export function encodeReplicaMessage(message: ReplicaMessage): object {
  if (message.kind !== 'change') return { v: 1, ...message }
  const { kind, from, at, collection, key, state, ack } = message
  return {
    v: 1,
    kind,
    from,
    at: encodeHlcTimestamp(at),
    collection,
    key,
    state: recordState.encode(state),
    ...(ack !== undefined && { ack }),
  }
}

/** Encodes a change for the outbox. It may be larger and deeper than a value, because it has all concurrent versions. */
export function changePayload(set: string, maxValueBytes: number, change: ReplicaMessage): EncodedPayload {
  const maxBytes = 32 * maxValueBytes + 1_048_576
  const subject = `payload of "${topicOf(set)}"`
  const json = encodeJson(subject, encodeReplicaMessage(change), maxBytes, ENVELOPE_NESTING_MAX)
  return new EncodedPayload(withExponents(json), 'publish')
}

/**
 * Decodes a message. Ignores unknown fields, because a newer Holdfast version may add fields.
 * @throws PAYLOAD_INVALID
 */
export function decodeReplicaMessage(json: unknown): ReplicaMessage {
  const message = Object(json) as Record<string, unknown>
  if (message.v !== 1) throw malformed('$.v', 'must be 1, the only supported protocol version')
  const from = readTextField(message, 'from', 60)
  switch (message.kind) {
    case 'pulse':
      return { kind: 'pulse', from }
    case 'ack':
      return {
        kind: 'ack',
        from,
        change: readTextField(message, 'change'),
        to: readTextField(message, 'to', 60),
      }
    case 'change':
      return {
        kind: 'change',
        from,
        at: decodeHlcTimestamp(message.at),
        collection: readTextField(message, 'collection', 100),
        key: readTextField(message, 'key'),
        state: decodeState(message.state),
        ack: message.ack === undefined ? undefined : readTextField(message, 'ack'),
      }
    default:
      throw malformed('$.kind', 'must be "change", "ack" or "pulse"')
  }
}

/** @throws PAYLOAD_INVALID if the record state or one of its versions is malformed */
export function decodeState(json: unknown): RecordState {
  const state = recordState.decode(json)
  for (const [i, { value }] of state.alive.entries()) {
    const version = Object(value) as Record<string, unknown>
    decodeHlcTimestamp(version.at)
    if (version.seen !== undefined) decodeVector(version.seen)
    if (version.deleted !== true && !('value' in version))
      throw malformed(`$.state.alive[${i}]`, 'must have a value, or be deleted')
  }
  return state
}

function readTextField(message: Record<string, unknown>, name: string, maxLength = 200): string {
  const checked = isName(name, message[name], maxLength)
  if (checked !== true) throw malformed(`$.${name}`, checked)
  return message[name] as string
}

function malformed(path: string, message: string): HoldfastError<'PAYLOAD_INVALID'> {
  return new HoldfastError('PAYLOAD_INVALID', {
    subject: 'replica message',
    issues: [{ path, message }],
  })
}
