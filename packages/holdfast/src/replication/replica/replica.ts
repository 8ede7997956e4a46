import * as v from 'valibot'
import { HoldfastError } from '../../core/errors/errors.ts'
import { checkArguments, isFunction, isName, isObject } from '../../core/validation/arguments.ts'
import { ageMs, resolveOptions } from '../../core/validation/option-schemas.ts'
import { createOutbox, type Outbox } from '../../messaging/outbox/outbox.ts'
import { isStore, isStoreOrTransaction, isTransaction } from '../../store/arguments.ts'
import type { Store, Transaction } from '../../store/store.ts'
import type { ReplicaId } from '../crdt/index.ts'
import type { Collections, ValueOf } from './collection.ts'
import { type ConfirmOptions, insertAck, waitForMembers } from './confirm.ts'
import { type Conflict, type ConflictFilter, listConflicts, showConflict } from './conflicts.ts'
import { identify, recordPeerTime } from './members.ts'
import { type Merged, mergeIncoming } from './merge-incoming.ts'
import { decodeReplicaMessage, encodeReplicaMessage, outboxName, topicOf } from './message.ts'
import { isMergeable, readRecord } from './policy.ts'
import { type FoundRecord, type ReadOptions, readLocalRecord } from './read.ts'
import type { RecordId } from './record-state.ts'
import {
  collectionOf,
  type ReplicaOptions,
  type ResolvedReplica,
  resolveReplicaOptions,
} from './replica-options.ts'
import { type Running, startReplica } from './running.ts'
import { servePull } from './serve-pull.ts'
import type { ReplicaStartOptions } from './start-options.ts'
import { collectReplicaStatus, type ReplicaStatus, readStaleness, type Staleness } from './status.ts'
import { type Change, type ComputeValue, WriteOptions, write } from './write.ts'

const ReplicaReceiveOptions = v.object({ maxMessageAgeMs: v.optional(ageMs) })
type ReplicaReceiveOptions = v.InferInput<typeof ReplicaReceiveOptions>

/** One store's copy of a set of records. Every replica accepts reads and writes. */
// biome-ignore lint/suspicious/noExplicitAny: the default must accept replicas with any collections
export interface Replica<C extends Collections = any> {
  readonly id: ReplicaId
  readonly members: readonly ReplicaId[]

  /**
   * Writes a record and publishes the change, both in the caller's transaction. The value replaces all stored
   * versions. To replace only the versions from an earlier read, pass that read's `context`. If the
   * collection uses a `Mergeable`, the value is merged with the stored versions instead.
   * @throws REPLICA_STALE_CONTEXT, REPLICA_BEHIND, REPLICA_SIBLINGS, PAYLOAD_INVALID: nothing was written
   */
  put<Name extends keyof C & string>(
    tx: Transaction,
    collection: Name,
    key: string,
    value: ValueOf<C, Name>,
    options?: WriteOptions,
  ): Promise<Change>

  /**
   * Locks the record, calls `change` with its value and writes the result. If the record does not exist, the
   * value is undefined, or the empty state of a `Mergeable`.
   * @throws REPLICA_SIBLINGS if a `multi-value` record has several values. Read them with `get`, and `put`
   * the merged value with the returned context.
   */
  update<Name extends keyof C & string>(
    tx: Transaction,
    collection: Name,
    key: string,
    change: (value: ValueOf<C, Name> | undefined) => ValueOf<C, Name> | Promise<ValueOf<C, Name>>,
    options?: Omit<WriteOptions, 'context' | 'onStale'>,
  ): Promise<Change>

  /** Deletes the versions that the writer has seen. Returns undefined if there is nothing to delete. */
  delete<Name extends keyof C & string>(
    tx: Transaction,
    collection: Name,
    key: string,
    options?: WriteOptions,
  ): Promise<Change | undefined>

  /**
   * Reads a record from the local store. The result includes the context for the next write.
   * @throws REPLICA_BEHIND if the writes in `atLeast` do not arrive within `waitTimeoutMs`;
   * REPLICA_MERGE_FAILED
   */
  get<Name extends keyof C & string>(
    on: Store | Transaction,
    collection: Name,
    key: string,
    options?: ReadOptions,
  ): Promise<FoundRecord<ValueOf<C, Name>>>

  /**
   * Waits until enough members are known to have the change. Call it after COMMIT. If the write did not set
   * `confirm: true`, the members confirm the change only with their next pull.
   * @throws REPLICA_NOT_CONFIRMED, outcome `unknown`: the write is not undone and may still be replicated
   */
  confirmed(change: Change, options: ConfirmOptions): Promise<readonly ReplicaId[]>

  /**
   * Merges a message from another member, in the caller's transaction. Merging a message twice is harmless.
   * After `start`, the replica calls this method for each message from the broker.
   * @throws PAYLOAD_INVALID, CLOCK_DRIFT: nothing was merged
   */
  receive(tx: Transaction, payload: unknown, options?: ReplicaReceiveOptions): Promise<Merged | undefined>

  /** Handles one JSON request of a peer's pull. It exposes every record, so authenticate the peer first. */
  answer(question: unknown): Promise<object>

  /** Starts the background work: sending and receiving changes, pulling from peers, and pruning. */
  start(options: ReplicaStartOptions): Running

  /** Returns how far local reads can lag behind the other members. Runs one SQL statement. */
  staleness(): Promise<Staleness>
  /** Returns the staleness, the counts of records and the backlog of changes. */
  status(): Promise<ReplicaStatus>
  conflicts(filter?: ConflictFilter): Promise<Conflict[]>
  conflict(id: string): Promise<Conflict | undefined>

  /** The outbox to which changes are published. `start` runs its relay. */
  readonly outbox: Outbox
}

/**
 * Creates the replica of this store. Does no I/O.
 * @throws CONFIG_INVALID with a list of all invalid options
 */
export function createReplica<const C extends Collections>(
  store: Store,
  options: ReplicaOptions<C>,
): Replica<C> {
  checkArguments('createReplica', isStore(store), isObject('options', options))
  return new StoreReplica(store, resolveReplicaOptions(options)) as unknown as Replica<C>
}

class StoreReplica implements Replica {
  readonly id: ReplicaId
  readonly members: readonly ReplicaId[]
  readonly outbox: Outbox
  readonly #store: Store
  readonly #options: ResolvedReplica
  #identified = false

  constructor(store: Store, options: ResolvedReplica) {
    this.#store = store
    this.#options = options
    this.id = options.id
    this.members = options.members
    this.outbox = createOutbox(store, {
      name: outboxName(options.set),
      // The limit is larger than one value, because a message contains all concurrent versions of a record.
      maxPayloadBytes: 32 * options.maxPayloadBytes + 1_048_576,
    })
  }

  async put(
    tx: Transaction,
    name: string,
    key: string,
    value: unknown,
    options: WriteOptions = {},
  ): Promise<Change> {
    if (value === undefined)
      throw new HoldfastError('CONFIG_INVALID', {
        subject: 'replica.put',
        problems: ['value is undefined; use delete() to remove a record'],
      })
    return (await this.#write(tx, 'replica.put', { collection: name, key }, options, () => ({
      value,
    }))) as Change
  }

  async update(
    tx: Transaction,
    name: string,
    key: string,
    change: (value: never) => unknown,
    options: Omit<WriteOptions, 'context' | 'onStale'> = {},
  ): Promise<Change> {
    const { merge } = collectionOf(this.#options, name)
    checkArguments('replica.update', isFunction('the change', change))
    const decide: ComputeValue = async (local) => {
      const { value = isMergeable(merge) ? merge.empty : undefined, values } = readRecord(local, merge)
      // Refuse concurrent values, because `change` takes only one value and would overwrite the others.
      if (values.length > 1)
        throw new HoldfastError('REPLICA_SIBLINGS', { collection: name, siblings: values.length })
      const next = await change(value as never)
      if (next === undefined)
        throw new HoldfastError('CONFIG_INVALID', {
          subject: 'replica.update',
          problems: ['the change function returned undefined; use delete() to remove a record'],
        })
      return { value: next }
    }
    return (await this.#write(tx, 'replica.update', { collection: name, key }, options, decide)) as Change
  }

  async delete(
    tx: Transaction,
    name: string,
    key: string,
    options: WriteOptions = {},
  ): Promise<Change | undefined> {
    return this.#write(tx, 'replica.delete', { collection: name, key }, options, (local) =>
      local.alive.some((dot) => !('deleted' in dot.value)) ? { value: undefined } : undefined,
    )
  }

  async #write(
    tx: Transaction,
    subject: string,
    record: RecordId,
    options: WriteOptions,
    decide: ComputeValue,
  ): Promise<Change | undefined> {
    checkArguments(subject, isTransaction(tx))
    this.#check(subject, record, tx.store)
    const given = resolveOptions(subject, WriteOptions, options)
    const collection = collectionOf(this.#options, record.collection)
    await this.#identify(tx)
    return write({ options: this.#options, outbox: this.outbox }, tx, { collection, record, given }, decide)
  }

  async get(
    on: Store | Transaction,
    name: string,
    key: string,
    options: ReadOptions = {},
  ): Promise<FoundRecord<never>> {
    const record = { collection: name, key }
    checkArguments('replica.get', isStoreOrTransaction(on))
    this.#check('replica.get', record, 'store' in on ? on.store : on)
    const found = await readLocalRecord(
      on,
      { id: this.id, record, collection: collectionOf(this.#options, name) },
      options,
    )
    return found as FoundRecord<never> // the Replica interface declares the type of the values
  }

  async confirmed(change: Change, options: ConfirmOptions): Promise<readonly ReplicaId[]> {
    return waitForMembers(this.#store, this.#options, change, options)
  }

  async receive(
    tx: Transaction,
    payload: unknown,
    options: ReplicaReceiveOptions = {},
  ): Promise<Merged | undefined> {
    checkArguments('replica.receive', isTransaction(tx))
    const { maxMessageAgeMs } = resolveOptions('replica.receive', ReplicaReceiveOptions, options)
    const message = decodeReplicaMessage(payload)
    const { from } = message
    if (from === this.id) return undefined
    await this.#identify(tx)
    if (message.kind === 'pulse') {
      await recordPeerTime(tx, { replica: from, instant: 'heard_at_ms' })
      return undefined
    }
    if (message.kind === 'ack') {
      if (message.to === this.id) await insertAck(tx, { change: message.change, replica: from })
      return undefined
    }
    const { collection, key, state, at, ack } = message
    const merged = await mergeIncoming({ options: this.#options, onLostWrites: this.#onLostWrites }, tx, {
      record: { collection, key },
      state,
      ...(maxMessageAgeMs !== undefined && { oldest: { at, ageMaxMs: maxMessageAgeMs } }),
    })
    if (ack !== undefined && merged.kind !== 'too-old') {
      await this.outbox.publish(tx, {
        topic: topicOf(this.#options.set),
        payload: encodeReplicaMessage({ kind: 'ack', from: this.id, change: ack, to: from }),
      })
    }
    return merged
  }

  answer(question: unknown): Promise<object> {
    return servePull(this.#store, this.#options, question)
  }

  start(options: ReplicaStartOptions): Running {
    return startReplica(options, {
      store: this.#store,
      options: this.#options,
      onLostWrites: this.#onLostWrites,
      outbox: this.outbox,
      identify: (tx) => this.#identify(tx),
      receive: (tx, payload, maxMessageAgeMs) => this.receive(tx, payload, { maxMessageAgeMs }),
    })
  }

  staleness(): Promise<Staleness> {
    return readStaleness(this.#store, this.#options)
  }

  status(): Promise<ReplicaStatus> {
    return collectReplicaStatus(this.#store, { id: this.id, members: this.members, outbox: this.outbox })
  }

  conflicts(filter?: ConflictFilter): Promise<Conflict[]> {
    return listConflicts(this.#store, filter)
  }

  conflict(id: string): Promise<Conflict | undefined> {
    return showConflict(this.#store, id)
  }

  async #identify(tx: Transaction): Promise<void> {
    if (!this.#identified) this.#identified = await identify(tx, this.#options)
  }

  readonly #onLostWrites = ({ collection }: RecordId): void => {
    this.#options.log.error(
      'this store has lost some of its own writes, because it failed over or was restored from a backup; recovering them from a peer',
      { replica: this.id, collection },
    )
  }

  #check(subject: string, { key }: RecordId, store: Store): void {
    checkArguments(
      subject,
      store === this.#store || 'the transaction and the replica belong to different stores',
      isName('key', key),
    )
  }
}
