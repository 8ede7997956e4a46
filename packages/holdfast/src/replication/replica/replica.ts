import { Outbox } from '../../messaging/outbox/outbox.ts'
import type { Store, Transaction } from '../../store/store.ts'
import { insertAck } from './confirm.ts'
import { identify, recordPeerTime } from './members.ts'
import { type Merged, mergeIncoming } from './merge-incoming.ts'
import { decodeReplicaMessage, encodeReplicaMessage, outboxName, topicOf } from './message.ts'
import type { RecordId } from './record-state.ts'
import type { ResolvedReplica } from './replica-options.ts'

/** The state that the writes and the background work of one replica share. */
export class LocalReplica {
  readonly store: Store
  readonly options: ResolvedReplica
  /** The outbox to which changes are published. */
  readonly outbox: Outbox
  #identified = false

  constructor(store: Store, options: ResolvedReplica) {
    this.store = store
    this.options = options
    // The limit is larger than one value, because a message contains all concurrent versions of a record.
    const maxPayloadBytes = 32 * options.maxPayloadBytes + 1_048_576
    this.outbox = new Outbox(store, outboxName(options.set), options.log, maxPayloadBytes)
  }

  /**
   * Merges a message from another member. Merging a message twice is harmless.
   * @throws PAYLOAD_INVALID, CLOCK_DRIFT: nothing was merged
   */
  async receive(tx: Transaction, payload: unknown, maxMessageAgeMs?: number): Promise<Merged | undefined> {
    const { id, set } = this.options
    const message = decodeReplicaMessage(payload)
    const { from } = message
    if (from === id) return undefined
    await this.identify(tx)
    if (message.kind === 'pulse') {
      await recordPeerTime(tx, { replica: from, instant: 'heard_at_ms' })
      return undefined
    }
    if (message.kind === 'ack') {
      if (message.to === id) await insertAck(tx, { change: message.change, replica: from })
      return undefined
    }
    const { collection, key, state, at, ack } = message
    const merged = await mergeIncoming(this, tx, {
      record: { collection, key },
      state,
      ...(maxMessageAgeMs !== undefined && { oldest: { at, maxAgeMs: maxMessageAgeMs } }),
    })
    if (ack !== undefined && merged.kind !== 'too-old') {
      await this.outbox.publish(tx, {
        topic: topicOf(set),
        payload: encodeReplicaMessage({ kind: 'ack', from: id, change: ack, to: from }),
      })
    }
    return merged
  }

  async identify(tx: Transaction): Promise<void> {
    if (!this.#identified) this.#identified = await identify(tx, this.options)
  }

  readonly onLostWrites = ({ collection }: RecordId): void => {
    this.options.log.error(
      'this store has lost some of its own writes, because it failed over or was restored from a backup; recovering them from a peer',
      { replica: this.options.id, collection },
    )
  }
}
