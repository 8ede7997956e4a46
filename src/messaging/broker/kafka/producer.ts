/**
 * An idempotent producer with `acks: all`.
 *
 * Each batch carries the producer's identity: a producer id, an epoch and sequence numbers. If the server has
 * already seen these numbers, it confirms the batch without storing it. This makes retries safe, but it loses
 * messages if the numbers are ever reused for different records. Three rules prevent such reuse:
 * - Only one call of `#deliver` uses an identity at a time.
 * - After a batch is refused or abandoned, the identity gets a new epoch, whose sequence numbers start at 0
 *   (KIP-360).
 * - An identity is discarded when its original connection closes, because the cluster may have been restored
 *   from a backup and may issue the same producer id again. Epochs also start at a random number, in case the
 *   producer has not yet noticed the closed connection.
 *
 * docs/design/messages.md explains why the driver's own producer is not used.
 */

import { randomInt } from 'node:crypto'
import { errorText } from '../../../core/errors/error-text.ts'
import { isHoldfastError, isPermanent } from '../../../core/errors/errors.ts'
import { orAbort } from '../../../core/time/abort.ts'
import type { PublishResult } from '../broker.ts'
import { refused, refusedPermanently } from '../refused.ts'
import { SLOW_MS } from '../suspended.ts'
import { destinationUnavailable } from '../unavailable.ts'
import type { Cluster } from './cluster.ts'
import { type CodeName, explainKafkaError, nameOfCode, replyIn } from './errors.ts'
import { JointSends, joinableBatches, type OnRound } from './joint-sends.ts'
import type { Replies } from './kafka-client.ts'
import { formatAddress, type NodeConnection } from './node-connection.ts'
import { type ProduceBatch, type RoundEntry, Rounds, resultsOf } from './rounds.ts'
import type { KafkaTopics } from './topics.ts'

const ACKS_ALL = -1
/** Kafka's protocol limits epochs to 15 bits and sequence numbers to 31 bits. */
const EPOCH_MAX = 32_000
const PRODUCER_SEQUENCE_MAX = 2 ** 30

interface Identity {
  readonly producerId: bigint
  readonly issuedOver: NodeConnection
  readonly producerEpoch: number
  readonly sequences: Map<string, number>
}

interface BatchOutcome {
  readonly batch: ProduceBatch
  readonly code?: CodeName | undefined
  readonly error?: unknown
  readonly isUnsent?: boolean
}

export class Producer {
  readonly #cluster: Cluster
  readonly #topics: KafkaTopics
  readonly #joint = new JointSends((...given) => this.#deliver(...given))
  #idle: Identity[] = []

  constructor(cluster: Cluster, topics: KafkaTopics) {
    this.#cluster = cluster
    this.#topics = topics
  }

  /**
   * Retries until the entries are stored or refused, or until `signal` is aborted. Abandons a partition that
   * keeps failing for `SLOW_MS`. Small concurrent calls share their requests (joint-sends.ts). Never rejects.
   */
  async send(entries: readonly RoundEntry[], signal: AbortSignal): Promise<PublishResult[]> {
    const batches = joinableBatches(entries)
    if (batches === undefined) return resultsOf(entries, await this.#deliver(entries, signal))
    try {
      const parts = await orAbort(this.#groupByLeader(batches), signal)
      await Promise.all([...parts].map(([node, part]) => this.#joint.send(node, part, signal)))
      return resultsOf(entries)
    } catch (error) {
      return resultsOf(entries, error)
    }
  }

  /**
   * Groups the entries by the node that leads their partition. A partition without a known leader forms its
   * own group.
   */
  async #groupByLeader(batches: readonly ProduceBatch[]): Promise<Map<string, RoundEntry[]>> {
    const parts = new Map<string, RoundEntry[]>()
    await Promise.all(
      batches.map(async ({ topic, partition, slot, entries }) => {
        const leader = await this.#topics.leader(topic, partition).catch(() => undefined)
        const node = leader === undefined ? slot : formatAddress(leader.address)
        parts.set(node, [...(parts.get(node) ?? []), ...entries])
      }),
    )
    return parts
  }

  /**
   * Sends the entries in as many rounds of requests as they need, all under one producer identity. See
   * `Deliver`.
   */
  async #deliver(entries: readonly RoundEntry[], signal: AbortSignal, onRound?: OnRound): Promise<unknown> {
    const rounds = new Rounds(entries)
    this.#idle = this.#idle.filter(({ issuedOver }) => !issuedOver.isClosed)
    let identity = this.#idle.pop()
    let failure: unknown
    let failures = 0
    let error: unknown
    const { clock } = this.#cluster.options
    const unanswered = new Set<ProduceBatch>()
    let abandonAtMs: number | undefined
    try {
      for (let batches = rounds.next(); batches.length > 0; batches = rounds.next()) {
        identity ??= await this.#cluster.retry(() => this.#newIdentity(), signal)
        const outcomes = await orAbort(this.#sendRound(batches, identity, signal), signal)
        identity = advance(identity, outcomes)
        const open = outcomes.filter((outcome) => !recordBatchOutcome(rounds, outcome))
        this.#noteFailures(open, unanswered)
        failure = open[0]?.error
        onRound?.(failure && this.#cluster.unavailable(failure))
        if (open.length < batches.length) continue
        if (isHoldfastError(failure, 'BROKER_UNAVAILABLE') || isPermanent(failure)) throw failure
        abandonAtMs ??= clock.monotonic() + SLOW_MS
        if (clock.monotonic() < abandonAtMs) await this.#cluster.backOff(failures++, signal)
        else {
          for (const outcome of open) rounds.refuse(outcome.batch, this.#abandoned(outcome, unanswered))
          identity &&= withNextEpoch(identity)
        }
      }
    } catch (thrown) {
      identity &&= withNextEpoch(identity)
      for (const { topic } of rounds.next()) this.#topics.forget(topic)
      error = failure === undefined ? thrown : this.#cluster.unavailable(failure)
    }
    if (identity !== undefined) this.#idle.push(identity)
    return error
  }

  #noteFailures(open: readonly BatchOutcome[], unanswered: Set<ProduceBatch>): void {
    for (const { batch, code, isUnsent } of open) {
      this.#topics.forget(batch.topic)
      if (code === undefined && !isUnsent) unanswered.add(batch)
    }
  }

  #abandoned({ batch, error: cause }: BatchOutcome, unanswered: ReadonlySet<ProduceBatch>): PublishResult {
    const destination = `partition ${batch.partition} of topic ${batch.topic}`
    const error = destinationUnavailable(this.#cluster.label, destination, explainKafkaError(cause), {
      cause,
    })
    return { kind: unanswered.has(batch) ? 'unknown' : 'unavailable', error }
  }

  #newIdentity(): Promise<Identity> {
    return this.#cluster.onAnyNode(async (connection) => {
      const { producerId } = await connection.request('initProducerIdV4', null, 60_000, -1n, -1)
      return { producerId, issuedOver: connection, producerEpoch: randomInt(EPOCH_MAX), sequences: new Map() }
    })
  }

  /** Groups the batches by the node that leads their partition, and sends one request to each node. */
  async #sendRound(
    batches: readonly ProduceBatch[],
    identity: Identity,
    signal: AbortSignal,
  ): Promise<BatchOutcome[]> {
    const unsent: BatchOutcome[] = []
    const requests = new Map<NodeConnection, ProduceBatch[]>()
    await Promise.all(
      batches.map(async (batch) => {
        try {
          const { address } = await this.#topics.leader(batch.topic, batch.partition)
          const connection = this.#cluster.connectionTo('produce', address)
          requests.set(connection, [...(requests.get(connection) ?? []), batch])
        } catch (error) {
          unsent.push({ batch, error, isUnsent: true })
        }
      }),
    )
    signal.throwIfAborted()
    const sent = await Promise.all(
      [...requests].map(([connection, own]) => this.#produce(connection, own, identity)),
    )
    return [...unsent, ...sent.flat()]
  }

  async #produce(
    connection: NodeConnection,
    batches: readonly ProduceBatch[],
    identity: Identity,
  ): Promise<BatchOutcome[]> {
    const { producerId, producerEpoch } = identity
    const records = batches.flatMap(({ entries }) => entries.map(({ content }) => content))
    const sequences = { getWithDefault: (slot: string) => identity.sequences.get(slot) ?? 0 }
    // Use half of the request timeout, so that the server has time to report slow replicas.
    const waitMs = Math.floor(this.#cluster.options.requestTimeoutMs / 2)
    let error: unknown
    const reply = await connection
      .request('produceV9', ACKS_ALL, waitMs, records, { producerId, producerEpoch, sequences })
      .catch((thrown: unknown) => {
        error = thrown
        return replyIn<Replies['produceV9']>(thrown)
      })
    return batches.map((batch) => {
      const found = reply?.responses
        .find(({ name }) => name === batch.topic)
        ?.partitionResponses.find(({ index }) => index === batch.partition)
      return { batch, code: nameOfCode(found?.errorCode), error }
    })
  }
}

type BatchVerdict = 'stored' | 'too-large' | 'invalid' | 'forbidden' | 'renumber' | 'fenced' | 'repeat'

const VERDICTS: Partial<Record<CodeName, BatchVerdict>> = {
  NONE: 'stored',
  MESSAGE_TOO_LARGE: 'too-large',
  RECORD_LIST_TOO_LARGE: 'too-large',
  INVALID_RECORD: 'invalid',
  INVALID_TIMESTAMP: 'forbidden',
  TOPIC_AUTHORIZATION_FAILED: 'forbidden',
  // The next two codes mean that the partition has lost the latest batches of this producer.
  OUT_OF_ORDER_SEQUENCE_NUMBER: 'renumber',
  UNKNOWN_PRODUCER_ID: 'renumber',
  INVALID_PRODUCER_EPOCH: 'fenced',
}

function verdictOf({ code, error }: BatchOutcome): BatchVerdict {
  return (code && VERDICTS[code]) ?? (isPermanent(error) ? 'forbidden' : 'repeat')
}

/** Records the outcome of a batch in `rounds`. Returns false if the same batch must be sent again. */
function recordBatchOutcome(rounds: Rounds, outcome: BatchOutcome): boolean {
  const { batch, code, error: cause } = outcome
  const refusal = () =>
    refused('kafka', code === undefined ? errorText(cause) : `${code} for topic ${batch.topic}`, {
      cause,
    })
  switch (verdictOf(outcome)) {
    case 'stored':
      rounds.store(batch)
      return true
    case 'too-large':
      rounds.isolate(
        batch,
        refusedPermanently('kafka', 'it is larger than max.message.bytes of the topic', { cause }),
      )
      return true
    case 'invalid':
      rounds.isolate(batch, refusal())
      return true
    case 'forbidden':
      rounds.refuse(batch, refusal())
      return true
    default:
      return false
  }
}

/** Updates the epoch and sequence numbers after a round. Returns undefined if a new id is needed. */
function advance(identity: Identity, outcomes: readonly BatchOutcome[]): Identity | undefined {
  const verdicts = outcomes.map(verdictOf)
  if (verdicts.includes('fenced')) return undefined
  if (verdicts.some((verdict) => verdict !== 'stored' && verdict !== 'repeat')) return withNextEpoch(identity)
  for (const { batch } of outcomes.filter((_, i) => verdicts[i] === 'stored')) {
    const next = (identity.sequences.get(batch.slot) ?? 0) + batch.entries.length
    if (next > PRODUCER_SEQUENCE_MAX) return withNextEpoch(identity)
    identity.sequences.set(batch.slot, next)
  }
  return identity
}

function withNextEpoch(identity: Identity): Identity | undefined {
  if (identity.producerEpoch >= EPOCH_MAX) return undefined
  return { ...identity, producerEpoch: identity.producerEpoch + 1, sequences: new Map() }
}
