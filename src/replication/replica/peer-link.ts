/**
 * The requests that members send to each other directly, and their responses. exchange.ts explains their
 * order.
 */

import * as v from 'valibot'
import { HoldfastError, isHoldfastError } from '../../core/errors/errors.ts'
import { orAbort } from '../../core/time/abort.ts'
import { count, storedName } from '../../core/validation/option-schemas.ts'
import { checkSchema } from '../../core/validation/standard-schema.ts'
import type { ReplicaId } from '../crdt/index.ts'
import { KEY_HASH_DIGITS } from './sums/buckets.ts'

/**
 * A direct request-response channel to another member, used for exchanges and by `confirmed`. Requests and
 * responses are JSON values. `httpPeer` implements it over HTTP, but any transport works.
 */
export interface PeerLink {
  ask(question: PeerRequest, options: { readonly signal: AbortSignal }): Promise<unknown>
}

export const REQUEST_BUCKETS_MAX = 256
/** A page of records ends with the record that reaches this size. */
export const PAGE_BYTES_MAX = 1_048_576
/**
 * Pages start at this size, and double while they arrive quickly. Requests over a slow link therefore do not
 * time out.
 */
export const PAGE_BYTES_MIN = 65_536
/** The maximum size of a request or a response. */
export const PEER_MESSAGE_BYTES_MAX = 67_108_864

const whole = count(0, Number.MAX_SAFE_INTEGER)
const bucket = v.pipe(v.string(), v.regex(/^[0-9a-f]{2,}$/), v.maxLength(KEY_HASH_DIGITS))
/** The collection, the key and the encoded state. */
const record = [storedName(100), storedName(), v.unknown()] as const
/**
 * The fourth field is 1 for a deletion that the receiver has received before. The fifth is the age of the sender's
 * `pulled_at_ms` for the receiver, if that is old (see pruned-deletions.ts), or 2^53 - 1 if it has none.
 */
export type SentState = [
  collection: string,
  key: string,
  state: unknown,
  wasPulled: number,
  pulledAgoMs?: number,
]
const states = v.array(v.tuple([...record, count(0, 1), v.optional(whole)]) as v.GenericSchema<SentState>)

/** How up to date the sender is (see progress.ts). */
const progress = v.object({
  /** The checksum of the sender's option `members`. */
  members: v.string(),
  /** Each other member, with the ages of its `pulled_at_ms` and `has_all_at_ms`. */
  ages: v.array(v.tuple([storedName(60), v.nullable(whole), v.nullable(whole)])),
  /** Each member's highest count in any pruned record. Release 0.2.0 does not send this. */
  floors: v.optional(v.array(v.tuple([storedName(), whole]))),
})
export type Progress = v.InferOutput<typeof progress>

const Sender = v.object({ v: v.literal(1), set: storedName(60), from: storedName(60) })

const Body = v.variant('ask', [
  /** Starts an exchange. `total` is the checksum of all of the sender's records. */
  v.object({ ask: v.literal('sums'), total: v.optional(whole) }),
  /** Asks for the checksums of the 16 children of each bucket. */
  v.object({ ask: v.literal('split'), buckets: v.pipe(v.array(bucket), v.maxLength(REQUEST_BUCKETS_MAX)) }),
  /** Asks for the records of each bucket, except for those with the given digests. */
  v.object({
    ask: v.literal('states'),
    buckets: v.pipe(v.array(v.tuple([bucket, v.string()])), v.maxLength(REQUEST_BUCKETS_MAX)),
    /** The key hash at which the previous page ended, within the first bucket. */
    after: v.optional(whole),
    maxBytes: count(1, PAGE_BYTES_MAX),
  }),
  /** Asks the receiver to merge a page of records. `atMs` comes from the response to `sums`. */
  v.object({ ask: v.literal('push'), states, atMs: whole }),
  /** Ends an exchange, and says in which directions it was complete. `atMs` comes from the response to `sums`. */
  v.object({ ask: v.literal('done'), atMs: whole, hasPulled: v.boolean(), hasPushed: v.boolean(), progress }),
  /** Asks the receiver to merge and commit one record. `atMs` is the sender's time. */
  v.object({ ask: v.literal('merge'), record: v.tuple(record), atMs: whole }),
])
export type PeerRequestBody = v.InferOutput<typeof Body>

/** One request to a peer, with its protocol version and its sender. */
export type PeerRequest = Readonly<v.InferOutput<typeof Sender> & PeerRequestBody>

const ANSWERS = {
  sums: v.object({
    /** When the checksums were read, on the clock of the responding store. */
    atMs: whole,
    /** The checksums of the top buckets. Null if the totals are equal. */
    sums: v.nullable(v.string()),
    /** The records that have changed since the last complete exchange, if the totals differ and these fit into one page. */
    recent: states,
    progress,
  }),
  split: v.object({ sums: v.string() }),
  states: v.object({
    states,
    /** The digests in the finished buckets that the responding store lacks. */
    lacking: v.string(),
    /** How many of the buckets are finished. The caller requests the rest again, with `after`. */
    answered: whole,
    after: v.optional(whole),
    /** The number of records that do not fit into any response. */
    oversized: whole,
  }),
  push: v.object({
    refused: whole,
    /** True if the sender lacks pruned deletions, or may lack them, and so must not count as up to date. */
    hasOldBackup: v.optional(v.boolean()),
    /** The refused records that may have been deleted. */
    unclear: v.optional(v.array(v.object({ collection: storedName(100), key: storedName() }))),
  }),
  done: v.object({}),
  merge: v.object({ isStored: v.boolean() }),
}
export type PeerAnswer<Kind extends keyof typeof ANSWERS> = v.InferOutput<(typeof ANSWERS)[Kind]>

/** @throws PAYLOAD_INVALID */
export async function decodeQuestion(json: unknown): Promise<PeerRequest> {
  const sender = await checkSchema('peer request', Sender, json)
  return { ...sender, ...(await checkSchema('peer request', Body, json)) }
}

export interface PeerRoute {
  readonly options: { readonly id: ReplicaId; readonly set: string }
  readonly peer: ReplicaId
  readonly link: PeerLink
  readonly signal: AbortSignal
}

/** @throws REPLICA_PEER_UNAVAILABLE; PAYLOAD_INVALID if the answer is malformed; the reason of `signal` */
export async function askPeer<Question extends PeerRequestBody>(
  { options, peer, link, signal }: PeerRoute,
  question: Question,
): Promise<PeerAnswer<Question['ask']>> {
  signal.throwIfAborted()
  let answer: { readonly replica?: unknown }
  try {
    const asked = link.ask({ v: 1, set: options.set, from: options.id, ...question }, { signal })
    // The application supplies the link, and the link may ignore the signal.
    answer = Object(await orAbort(Promise.resolve(asked), signal))
    if (typeof answer.replica !== 'string') throw new Error('the response does not come from a replica')
    if (answer.replica !== peer)
      throw new Error(`the link leads to replica "${answer.replica.slice(0, 60)}" instead of "${peer}"`)
  } catch (cause) {
    if (signal.aborted) throw signal.reason
    throw isHoldfastError(cause, 'REPLICA_PEER_UNAVAILABLE')
      ? cause
      : new HoldfastError('REPLICA_PEER_UNAVAILABLE', { peer }, { cause })
  }
  return checkSchema<unknown>('peer response', ANSWERS[question.ask], answer) as PeerAnswer<Question['ask']>
}

const WIDTH_BYTES = { sums: 5, digests: 6 }

/** Encodes a list of hashes as base64, which is half as long as a JSON array. */
export function pack(kind: keyof typeof WIDTH_BYTES, hashes: readonly number[]): string {
  const width = WIDTH_BYTES[kind]
  const bytes = Buffer.alloc(hashes.length * width)
  for (const [i, hash] of hashes.entries()) bytes.writeUIntBE(hash, i * width, width)
  return bytes.toString('base64')
}

/** @throws PAYLOAD_INVALID */
export function unpack(kind: keyof typeof WIDTH_BYTES, text: string): number[] {
  const width = WIDTH_BYTES[kind]
  const bytes = Buffer.from(text, 'base64')
  if (bytes.length % width !== 0) throw malformedPeerMessage(`${kind} must have ${width} bytes each`)
  return Array.from({ length: bytes.length / width }, (_, i) => bytes.readUIntBE(i * width, width))
}

export function malformedPeerMessage(message: string): HoldfastError<'PAYLOAD_INVALID'> {
  return new HoldfastError('PAYLOAD_INVALID', {
    subject: 'peer request or response',
    issues: [{ path: '$', message }],
  })
}
