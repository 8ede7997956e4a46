import * as v from 'valibot'
import { HoldfastError } from '../core/errors/errors.ts'
import { checkArguments, isFunction, isName, show } from '../core/validation/arguments.ts'
import { resolveOptions } from '../core/validation/option-schemas.ts'
import type { ReplicaId } from '../replication/crdt/index.ts'
import type { Collection, Collections, ValueOf, WrittenValueOf } from '../replication/replica/collection.ts'
import { type ConfirmOptions, waitForMembers } from '../replication/replica/confirm.ts'
import {
  type Conflict,
  type ConflictFilter,
  listConflicts,
  showConflict,
} from '../replication/replica/conflicts.ts'
import { ListRecordsOptions, listRecords, type RecordPage } from '../replication/replica/list.ts'
import type { PeerLink } from '../replication/replica/peer-link.ts'
import { isMergeable } from '../replication/replica/policy.ts'
import type { PullReport } from '../replication/replica/pull.ts'
import { type FoundRecord, ReadOptions, readLocalRecord } from '../replication/replica/read.ts'
import type { RecordId } from '../replication/replica/record-state.ts'
import { LocalReplica } from '../replication/replica/replica.ts'
import {
  collectionOf,
  type ReplicaOptions,
  resolveReplicaOptions,
} from '../replication/replica/replica-options.ts'
import {
  type ReplicationOptions,
  resolveReplicationOptions,
} from '../replication/replica/replication-options.ts'
import { RunningReplica, type RunningStats } from '../replication/replica/running.ts'
import { servePeer } from '../replication/replica/serve-peer.ts'
import {
  collectReplicaStatus,
  type ReplicaStatus,
  readStaleness,
  type Staleness,
} from '../replication/replica/status.ts'
import { readValue } from '../replication/replica/values.ts'
import { type Change, type ComputeValue, WriteOptions, write } from '../replication/replica/write.ts'
import type { Store, Transaction } from '../store/store.ts'
import type { Holdfast } from './holdfast.ts'
import { inTransactionOf } from './in-transaction.ts'
import { internalsOf, WORK, type WorkDefinition } from './internals.ts'
import { type ChangesTopic, defineChangeTopics } from './replica-changes.ts'

/** The background work of a replica. Its methods need a worker of this process that runs it. */
export interface ReplicationDefinition extends WorkDefinition {
  /** Pulls from the peer now. @throws REPLICA_PEER_UNAVAILABLE */
  pull(peer: ReplicaId): Promise<PullReport>
  stats(): RunningStats
}

type CollectionName<C> = keyof C & string

/** One database's copy of a set of records. Every replica accepts reads and writes. */
export interface RecordReplica<Tx, C extends Collections> {
  readonly id: ReplicaId
  readonly members: readonly ReplicaId[]
  /**
   * Writes a record and publishes the change, both in `tx`. The value replaces all stored versions. To
   * replace only the versions from an earlier read, pass that read's `context`. A `Mergeable` value is merged
   * instead.
   * @throws REPLICA_STALE_CONTEXT, REPLICA_BEHIND, REPLICA_SIBLINGS, PAYLOAD_INVALID: nothing was written
   */
  put<Name extends CollectionName<C>>(
    tx: Tx,
    collection: Name,
    key: string,
    value: WrittenValueOf<C, Name>,
    options?: WriteOptions,
  ): Promise<Change>
  /**
   * Locks the record, calls `change` with its value and writes the result. If the record does not exist, the
   * value is undefined, or the empty state of a `Mergeable`.
   * @throws REPLICA_SIBLINGS if a `multi-value` record has several values; `get` them, and `put` their merge
   */
  update<Name extends CollectionName<C>>(
    tx: Tx,
    collection: Name,
    key: string,
    change: (
      value: ValueOf<C, Name> | undefined,
    ) => WrittenValueOf<C, Name> | Promise<WrittenValueOf<C, Name>>,
    options?: Omit<WriteOptions, 'context' | 'onStale'>,
  ): Promise<Change>
  /**
   * Deletes the versions that the writer has seen. Returns undefined if there is nothing to delete.
   * @throws CONFIG_INVALID if the collection has a `Mergeable`
   */
  delete(
    tx: Tx,
    collection: CollectionName<C>,
    key: string,
    options?: WriteOptions,
  ): Promise<Change | undefined>
  /**
   * Reads a record from this database, in `options.tx` if given. The result has the context for the next
   * write.
   * @throws REPLICA_BEHIND if the writes in `atLeast` do not arrive within `waitTimeoutMs`;
   * PAYLOAD_INVALID if the value does not fit this member's schema; REPLICA_MERGE_FAILED
   */
  get<Name extends CollectionName<C>>(
    collection: Name,
    key: string,
    options?: ReadOptions & {
      /** Reads in this transaction. Default: outside your transactions. */
      readonly tx?: Tx
    },
  ): Promise<FoundRecord<ValueOf<C, Name>>>
  /**
   * Returns one page of the records in this database, sorted by the code points of their keys. Deleted records
   * are omitted. A record that this member cannot read has an `error`, and does not fail the page.
   * @throws CONFIG_INVALID for an undeclared collection or an invalid option
   * @see CouchDB's `_all_docs`
   * @example
   * ```ts
   * const { records, next } = await replica.list('cart', { prefix: 'berlin/' })
   * ```
   */
  list<Name extends CollectionName<C>>(
    collection: Name,
    options?: ListRecordsOptions & {
      /** Reads in this transaction. Default: outside your transactions. */
      readonly tx?: Tx
    },
  ): Promise<RecordPage<ValueOf<C, Name>>>
  /**
   * Returns the topic of a collection with `changes: true`. Each transaction that writes, deletes or merges a
   * record in this database publishes the event `changed` with `{ key, deleted }`. Several writes of another
   * member can arrive as one change.
   * @throws CONFIG_INVALID if the collection does not have `changes: true`
   * @see CouchDB's `_changes`
   * @example
   * ```ts
   * const report = replica.changes('cart').consumer('report', {
   *   changed: async (tx, { key }) => console.log(await replica.get('cart', key, { tx })),
   * })
   * ```
   */
  changes(collection: CollectionName<C>): ChangesTopic<Tx>
  /**
   * Waits until enough members are known to have the change. Call it after COMMIT. It sends the record to the
   * `peers` of `replication`, also if another process runs the worker. A member without a link confirms over the
   * broker if the write set `confirm: true`, and otherwise with its next pull.
   * @throws REPLICA_NOT_CONFIRMED, outcome `unknown`: the write is not undone and may still be replicated
   */
  confirmed(change: Change, options: ConfirmOptions): Promise<readonly ReplicaId[]>
  /** Handles one JSON request of a peer. A peer can read and change every record, so authenticate it first. */
  answer(question: unknown): Promise<object>
  /** Returns how far local reads can lag behind the other members. Runs one SQL statement. */
  staleness(): Promise<Staleness>
  /** Returns the staleness, the counts of records and the backlog of changes. */
  status(): Promise<ReplicaStatus>
  conflicts(filter?: ConflictFilter): Promise<Conflict[]>
  conflict(id: string): Promise<Conflict | undefined>
  /** Declares the work of sending and receiving changes, and pulling from peers, for `hf.worker`. */
  replication(options: ReplicationOptions): ReplicationDefinition
}

const UpdateOptions = v.pick(WriteOptions, ['confirm'])
/** `tx` is checked when the call joins it. */
const GetOptions = v.object({ ...ReadOptions.entries, tx: v.optional(v.unknown()) })
const ListOptions = v.object({ ...ListRecordsOptions.entries, tx: v.optional(v.unknown()) })

/**
 * Returns this database's replica of a set of records. Members accept writes while they are cut off from each
 * other, and converge when they can exchange changes again. Each collection chooses how conflicts merge.
 *
 * A store holds one set. The methods of a replica with another `set` or `id` throw CONFIG_INVALID.
 *
 * @throws CONFIG_INVALID with a list of all invalid options
 * @see Preguiça et al., "Dotted version vectors" (2010)
 * @example
 * ```ts
 * const replica = createReplica(hf, {
 *   id: 'berlin',
 *   members: ['berlin', 'tokyo'],
 *   collections: { cart: defineCollection<string[]>({ merge: 'multi-value' }) },
 * })
 * await hf.worker([replica.replication({ peers: { tokyo: httpPeer({ url }) } })]).start()
 * await hf.transaction((tx) => replica.put(tx, 'cart', 'ada', ['soup']))
 * ```
 */
export function createReplica<Tx, const C extends Collections>(
  hf: Holdfast<Tx>,
  options: ReplicaOptions<C>,
): RecordReplica<Tx, C> {
  const owner = internalsOf('createReplica', hf)
  const { store } = owner
  const settings = resolveReplicaOptions(options, owner.log)
  const { id, members } = settings
  const { topics, publishChange } = defineChangeTopics<Tx>(owner, settings)
  const local = new LocalReplica(store, settings, publishChange)
  /** The links of the latest call of `replication`. */
  let links: Readonly<Record<ReplicaId, PeerLink>> = {}

  /** Checks the store's set after the read, because another set may claim an empty store at any time before. */
  function checked<T>(reading: Promise<T>, on: Store | Transaction = store): Promise<T> {
    return reading.then(async (result) => {
      await local.checkStore(on)
      return result
    })
  }

  function readIn<T>(
    subject: string,
    given: { tx?: unknown },
    read: (on: Store | Transaction) => Promise<T>,
  ) {
    const body = (on: Store | Transaction) => checked(read(on), on)
    return 'tx' in given ? inTransactionOf(subject, hf, given.tx, body) : body(store)
  }

  /** Writes in the application's transaction. `prepare` checks the other arguments, and so runs inside the call. */
  function writeIn(subject: string, tx: Tx, record: RecordId, prepare: () => [WriteOptions, ComputeValue]) {
    const body = async (open: Transaction) => {
      checkArguments(subject, isName('key', record.key))
      const collection = collectionOf(subject, settings, record.collection)
      const [given, compute] = prepare()
      await local.identify(open)
      return write(local, open, { collection, record, given }, compute)
    }
    return inTransactionOf(subject, hf, tx, body, { hasCallback: true }) as Promise<Change>
  }

  return {
    id,
    members,
    put: (tx, collection, key, value, given) =>
      writeIn('replica.put', tx, { collection, key }, () => {
        checkArguments(
          'replica.put',
          value !== undefined || 'value is undefined; use delete() to remove a record',
        )
        return [resolveOptions('replica.put', WriteOptions, given), () => ({ value })]
      }),
    update: (tx, collection, key, change, given) =>
      writeIn('replica.update', tx, { collection, key }, () => {
        checkArguments('replica.update', isFunction('the change', change))
        const compute = changeWith(collectionOf('replica.update', settings, collection), change)
        return [resolveOptions('replica.update', UpdateOptions, given), compute]
      }),
    delete: (tx, collection, key, given) =>
      writeIn('replica.delete', tx, { collection, key }, () => {
        // A new state would reuse this replica's counts, so that merges would drop its later writes.
        checkArguments(
          'replica.delete',
          !isMergeable(collectionOf('replica.delete', settings, collection).merge) ||
            'a value that merges cannot be deleted; subtract its total or remove its elements',
        )
        return [
          resolveOptions('replica.delete', WriteOptions, given),
          ({ alive }) => (alive.some((dot) => !('deleted' in dot.value)) ? { value: undefined } : undefined),
        ]
      }),
    async get(name, key, given) {
      checkArguments('replica.get', isName('key', key))
      const collection = collectionOf('replica.get', settings, name)
      const options = resolveOptions('replica.get', GetOptions, given)
      const read = (on: Store | Transaction) =>
        readLocalRecord(on, { id, record: { collection: name, key }, collection }, options)
      const found = readIn('replica.get', options, read)
      return found as Promise<FoundRecord<never>> // the interface declares the type of the values
    },
    async list(name, given) {
      const collection = collectionOf('replica.list', settings, name)
      const options = resolveOptions('replica.list', ListOptions, given)
      const page = readIn('replica.list', options, (on) => listRecords(on, collection, options))
      return page as Promise<RecordPage<never>>
    },
    changes(name) {
      const { changes } = collectionOf('replica.changes', settings, name)
      checkArguments('replica.changes', changes || `collection "${name}" needs the option changes: true`)
      return topics.get(name) as ChangesTopic<Tx>
    },
    confirmed: (change, given) => waitForMembers(store, settings, links, change, given),
    answer: (question) => servePeer(local, question),
    staleness: () => checked(readStaleness(store, settings)),
    status: () => checked(collectReplicaStatus(store, settings)),
    conflicts: (filter) => checked(listConflicts(store, filter)),
    conflict: (conflictId) => checked(showConflict(store, conflictId)),

    replication(given) {
      const replication = resolveReplicationOptions(given, settings)
      links = replication.peers
      let running: RunningReplica | undefined
      function create(): RunningReplica {
        running = new RunningReplica(local, replication)
        return running
      }
      function current(subject: string): RunningReplica {
        checkArguments(subject, running !== undefined || 'no worker of this process runs this replication')
        return running as RunningReplica
      }
      return {
        [WORK]: { owner, part: { name: `replica ${settings.set}`, create } },
        async pull(peer) {
          const isLinked = typeof peer === 'string' && Object.hasOwn(replication.peers, peer)
          checkArguments(
            'replication.pull',
            isLinked || `the option peers does not contain a link to ${show(peer)}`,
          )
          return current('replication.pull').pull(peer)
        },
        stats: () => current('replication.stats').stats(),
      }
    },
  }
}

/** Computes the value of an `update`. */
function changeWith(collection: Collection, change: (value: never) => unknown): ComputeValue {
  const { name, merge } = collection
  return async (state) => {
    const { value = isMergeable(merge) ? merge.empty : undefined, values } = await readValue(
      collection,
      state,
    )
    // Refuse concurrent values, because `change` takes only one value and would overwrite the others.
    if (values.length > 1)
      throw new HoldfastError('REPLICA_SIBLINGS', { collection: name, siblings: values.length })
    const next = await change(value as never)
    checkArguments(
      'replica.update',
      next !== undefined || 'the change function returned undefined; use delete() to remove a record',
    )
    return { value: next }
  }
}
