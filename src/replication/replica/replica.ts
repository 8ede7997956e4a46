import { HoldfastError } from '../../core/errors/errors.ts'
import { Outbox } from '../../messaging/outbox/outbox.ts'
import type { Store, Transaction } from '../../store/store.ts'
import type { PublishChange } from './after-change.ts'
import { insertAck } from './confirm.ts'
import { identify, isIdentified, recordPeerTimes } from './members.ts'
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
  readonly publishChange: PublishChange
  /**
   * True once the store is known to belong to this replica. Only a read outside a transaction sets it,
   * because a transaction could see its own insert and then roll back.
   */
  #identified = false

  constructor(store: Store, options: ResolvedReplica, publishChange: PublishChange) {
    this.publishChange = publishChange
    this.store = store
    this.options = options
    this.outbox = new Outbox(store, outboxName(options.set), options.log)
  }

  /**
   * Merges a message from another member. Merging a message twice is harmless.
   * @throws PAYLOAD_INVALID, MESSAGE_INVALID, CLOCK_DRIFT: nothing was merged
   */
  async receive(tx: Transaction, payload: unknown, maxMessageAgeMs?: number): Promise<Merged | undefined> {
    const { id, set, members } = this.options
    const message = decodeReplicaMessage(payload)
    const { from } = message
    if (from === id) return undefined
    if (!members.includes(from)) {
      // Ignore heartbeats and acknowledgements from a non-member. Rejecting them would create a dead letter
      // every few seconds.
      if (message.kind !== 'change') return undefined
      const reason = `"${from}" is not a member; add it to the members option of replica "${id}"`
      throw new HoldfastError('MESSAGE_INVALID', { reason })
    }
    await this.identify(tx)
    if (message.kind === 'pulse') {
      await recordPeerTimes(tx, [{ replica: from, isHeard: true }])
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
      sent: { atMs: at.wallMs, maxAgeMs: maxMessageAgeMs },
    })
    if (ack !== undefined && merged.kind !== 'too-old') {
      await this.outbox.publish(tx, {
        topic: topicOf(set),
        payload: encodeReplicaMessage({ kind: 'ack', from: id, change: ack, to: from }),
      })
    }
    return merged
  }

  /** Call this before a write. @throws CONFIG_INVALID if the store is another replica, or has another set */
  async identify(tx: Transaction): Promise<void> {
    if (!this.#identified) await identify(tx, this.options)
  }

  /** Like `identify`, in a transaction of its own. */
  async claimStore(): Promise<void> {
    await this.checkStore(this.store)
    if (!this.#identified) await this.store.transaction((tx) => this.identify(tx))
  }

  /** Like `identify`, but writes nothing. */
  async checkStore(on: Store | Transaction): Promise<void> {
    if (this.#identified) return
    if ((await isIdentified(on, this.options)) && on === this.store) this.#identified = true
  }

  readonly onLostWrites = ({ collection }: RecordId): void => {
    this.options.log.error(
      'this store has lost some of its own writes, because it failed over or was restored from a backup; recovering them from a peer',
      { replica: this.options.id, collection },
    )
  }
}
