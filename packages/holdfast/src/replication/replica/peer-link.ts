import { HoldfastError } from '../../core/errors/errors.ts'
import { isName } from '../../core/validation/arguments.ts'
import { decodeVector, type ReplicaId, type VersionVector } from '../crdt/index.ts'
import { decodeState } from './message.ts'
import { BUCKETS, type RecordId, type RecordState } from './record-state.ts'

/**
 * A direct request-response channel to another member, used for pulls. Requests and responses are JSON
 * values. `httpPeer` implements it over HTTP, but any transport works.
 */
export interface PeerLink {
  ask(question: PeerRequest, options: { readonly signal: AbortSignal }): Promise<unknown>
}

/** The content of one request. A pull sends these kinds of request in the listed order. */
export type PeerRequestBody =
  | { readonly ask: 'sums' }
  | {
      readonly ask: 'vectors'
      readonly bucket: number
      /** The collection and key of the last record on the previous page. */
      readonly after?: readonly [string, string]
    }
  | { readonly ask: 'states'; readonly records: readonly (readonly [string, string])[] }
  /** Reports a complete pull. The sender now has all of the receiver's writes up to `atMs`. */
  | { readonly ask: 'pulled'; readonly atMs: number }

/** One request of a pull, with its protocol version and its sender. */
export type PeerRequest = {
  readonly v: 1
  readonly set: string
  readonly from: ReplicaId
} & PeerRequestBody

/**
 * One checksum per bucket (a group of records, chosen by hash), in the form
 * `<number of records>:<sum of their digests>`.
 */
export type BucketSums = readonly string[]

interface SumsAnswer {
  readonly replica: ReplicaId
  /** When the checksums were read, on the clock of the responding store. */
  readonly atMs: number
  readonly sums: BucketSums
}

export interface VectorsAnswer {
  readonly records: readonly (RecordId & {
    readonly context: VersionVector
    /** True for a deletion that the asking replica has got in an earlier pull. */
    readonly isPulledDeletion: boolean
    readonly digest: number
  })[]
  readonly more: boolean
}

export interface StatesAnswer {
  /** The states of the processed records. Records that no longer exist are omitted. */
  readonly states: readonly (RecordId & { readonly state: RecordState })[]
  /** How many of the requested records were processed, in order. The caller requests the rest again. */
  readonly answered: number
}

/** The maximum number of records in one `states` request. */
export const PEER_STATES_MAX = 100

/** @throws PAYLOAD_INVALID */
export function decodeQuestion(json: unknown): PeerRequest {
  const question = Object(json) as Record<string, unknown>
  if (question.v !== 1) throw malformed('$.v', 'must be 1, the only supported protocol version')
  for (const name of ['set', 'from']) {
    const checked = isName(name, question[name], 60)
    if (checked !== true) throw malformed(`$.${name}`, checked)
  }
  switch (question.ask) {
    case 'sums':
      break
    case 'vectors':
      if (!isWhole(question.bucket) || (question.bucket as number) >= BUCKETS)
        throw malformed('$.bucket', `must be a whole number below ${BUCKETS}`)
      if (question.after !== undefined && !isPair(question.after))
        throw malformed('$.after', 'must be a collection and a key')
      break
    case 'states': {
      const records = question.records
      if (!Array.isArray(records) || records.length > PEER_STATES_MAX || !records.every(isPair))
        throw malformed('$.records', `must be at most ${PEER_STATES_MAX} pairs of a collection and a key`)
      break
    }
    case 'pulled':
      if (!isWhole(question.atMs)) throw malformed('$.atMs', 'must be a whole number')
      break
    default:
      throw malformed('$.ask', 'must be "sums", "vectors", "states" or "pulled"')
  }
  return question as unknown as PeerRequest
}

/** @throws PAYLOAD_INVALID */
export function decodeSums(json: unknown): SumsAnswer {
  const { replica, atMs, sums } = Object(json) as Record<string, unknown>
  if (isName('replica', replica, 60) !== true) throw malformed('$.replica', 'must be a name')
  if (!isWhole(atMs)) throw malformed('$.atMs', 'must be a whole number')
  if (!Array.isArray(sums) || sums.length !== BUCKETS || !sums.every((sum) => typeof sum === 'string'))
    throw malformed('$.sums', `must be a list of ${BUCKETS} strings`)
  return { replica: replica as string, atMs: atMs as number, sums }
}

/** @throws PAYLOAD_INVALID */
export function decodeVectors(json: unknown): VectorsAnswer {
  const { records, more } = Object(json) as Record<string, unknown>
  if (!Array.isArray(records)) throw malformed('$.records', 'must be a list')
  return {
    records: records.map((entry, i) => {
      const [collection, key, vector, pulled, digest] = Array.isArray(entry) ? entry : []
      if (!isPair([collection, key]))
        throw malformed(`$.records[${i}]`, 'must begin with a collection and a key')
      return {
        collection,
        key,
        context: decodeVector(vector),
        isPulledDeletion: pulled === 1,
        digest: Number(digest),
      }
    }),
    more: more === true,
  }
}

/** @throws PAYLOAD_INVALID */
export function decodeStates(json: unknown): StatesAnswer {
  const { states, answered } = Object(json) as Record<string, unknown>
  if (!Array.isArray(states)) throw malformed('$.states', 'must be a list')
  if (!isWhole(answered) || answered === 0) throw malformed('$.answered', 'must be a whole number above 0')
  return {
    states: states.map((entry, i) => {
      const [collection, key, state] = Array.isArray(entry) ? entry : []
      if (!isPair([collection, key]))
        throw malformed(`$.states[${i}]`, 'must begin with a collection and a key')
      return { collection, key, state: decodeState(state) }
    }),
    answered: answered as number,
  }
}

function isPair(value: unknown): value is readonly [string, string] {
  return (
    Array.isArray(value) &&
    value.length === 2 &&
    isName('collection', value[0], 100) === true &&
    isName('key', value[1]) === true
  )
}

function isWhole(value: unknown): boolean {
  return Number.isSafeInteger(value) && (value as number) >= 0
}

function malformed(path: string, message: string): HoldfastError<'PAYLOAD_INVALID'> {
  return new HoldfastError('PAYLOAD_INVALID', {
    subject: 'peer request or response',
    issues: [{ path, message }],
  })
}
