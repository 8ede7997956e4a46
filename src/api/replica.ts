import { checkArguments, isFunction, isName, show } from '../core/validation/arguments.ts'
import { resolveOptions } from '../core/validation/option-schemas.ts'
import type { ReplicaId } from '../replication/crdt/index.ts'
import type {
  Collection,
  Collections,
  MergeableName,
  ValueOf,
  WrittenValueOf,
} from '../replication/replica/collection.ts'
import { type ConfirmOptions, waitForMembers } from '../replication/replica/confirm.ts'
import {
  type Conflict,
  type ConflictFilter,
  listConflicts,
  purgeConflicts,
  showConflict,
} from '../replication/replica/conflicts.ts'
import type { PullReport } from '../replication/replica/exchange.ts'
import { inTurn } from '../replication/replica/in-turn.ts'
import { ListRecordsOptions, listRecords, type RecordPage } from '../replication/replica/list.ts'
import type { PeerLink } from '../replication/replica/peer-link.ts'
import { isMergeable } from '../replication/replica/policy.ts'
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
import { type ReplicationStats, RunningReplica } from '../replication/replica/running.ts'
import { servePeer } from '../replication/replica/serve-peer.ts'
import {
  collectReplicaStatus,
  type ReplicaStatus,
  readStaleness,
  type Staleness,
} from '../replication/replica/status.ts'
import {
  type Change,
  putRecord,
  UpdateOptions,
  updateRecord,
  WriteOptions,
} from '../replication/replica/write.ts'
import { isHoldfast, splitTx } from '../store/orm/call-in.ts'
import type { Store, Transaction } from '../store/store.ts'
import type { Holdfast } from './holdfast.ts'
import { inTransactionOf } from './in-transaction.ts'
import { type AnyHoldfast, INTERNALS, internalsOf, WORK, type WorkDefinition } from './internals.ts'
import { type ChangesTopic, defineChangeTopics } from './replica-changes.ts'

/** The background work of a replica. You can call its methods only if a worker in this process runs it. */
export interface ReplicationDefinition extends WorkDefinition {
  /** Exchanges records with the peer now, in both directions. @throws REPLICA_PEER_UNAVAILABLE, REPLICA_TOO_OLD */
  pull(peer: ReplicaId): Promise<PullReport>
  stats(): ReplicationStats
}

type CollectionName<C> = keyof C & string
type PlainName<C extends Collections> = Exclude<CollectionName<C>, MergeableName<C>>

/** The function that `update` calls. */
type ChangeOf<C extends Collections, Name extends CollectionName<C>> = C[Name]['merge'] extends {
  readonly empty: unknown
}
  ? (state: ValueOf<C, Name>, writer: ReplicaId) => ValueOf<C, Name> | Promise<ValueOf<C, Name>>
  : (value: WrittenValueOf<C, Name> | undefined) => WrittenValueOf<C, Name> | Promise<WrittenValueOf<C, Name>>

/** One database's copy of a set of records. Every replica accepts reads and writes. */
export interface RecordReplica<Tx, C extends Collections> {
  readonly id: ReplicaId
  readonly members: readonly ReplicaId[]
  /**
   * Writes a record and publishes the change, both in `tx`. If you have no other writes, pass `hf`. With the `context` of an
   * earlier read, the value replaces only the versions of that read. Only `last-writer-wins` can replace a record
   * without one. Stored fields that the schema does not declare are kept if you pass a context, and otherwise need `onUnknownFields`.
   * @throws REPLICA_STALE_CONTEXT, REPLICA_BEHIND, REPLICA_SIBLINGS, PAYLOAD_INVALID: nothing was written;
   * CONFIG_INVALID if the collection has a `Mergeable`, which only `update` can change, or if it is unclear what to do with an undeclared field
   */
  put<Name extends PlainName<C>>(
    tx: Tx | AnyHoldfast,
    collection: Name,
    key: string,
    value: WrittenValueOf<C, Name>,
    options?: WriteOptions,
  ): Promise<Change>
  /**
   * Locks the record, calls `change` once with its value and writes the result. If the record does not exist, the
   * value is undefined. With a schema, `change` receives and returns an input of the schema, so no transform applies twice.
   * The value includes stored fields that the schema does not declare. They are kept, but spread each list item that you change.
   *
   * For a `Mergeable`, `change` receives the state, which is never undefined, and the name of the writer. Holdfast
   * chooses that name, so that no two changes get the same number, even after a restore.
   *
   * If a merge function has computed a value from siblings that the schema transforms, there is no stored
   * input, so this throws REPLICA_SIBLINGS until a `put` replaces them. Matching list items for unknown
   * fields can take quadratic time if the schema sorts or filters them.
   *
   * With a built-in counter or set, do not `merge` another state into the result, because it may use the same
   * numbers for different changes. Add its elements or its total instead. Each writer name extends
   * `maxPayloadBytes` by 200 bytes, and a value above the limit still accepts changes that do not make it
   * larger.
   *
   * @throws REPLICA_SIBLINGS if a `multi-value` record has several values; `get` them, and `put` their merge
   * @throws PAYLOAD_INVALID if this member cannot read the record; `onUnreadable: 'replace'` discards the stored value
   * @throws CONFIG_INVALID if `change` writes the same record, or returns a counter or a set that is not
   * derived from its argument
   * @example
   * ```ts
   * const menu = createReplica(hf, { id: 'berlin', members: ['berlin', 'tokyo'], collections: { likes: { merge: pnCounter } } })
   * await hf.transaction((tx) => menu.update(tx, 'likes', 'soup', (likes, writer) => pnCounter.add(likes, writer, 1)))
   * ```
   */
  update<Name extends CollectionName<C>>(
    tx: Tx | AnyHoldfast,
    collection: Name,
    key: string,
    change: ChangeOf<C, Name>,
    options?: UpdateOptions,
  ): Promise<Change>
  /**
   * Deletes the versions that the writer has seen. Returns undefined if this member has no such record. Under
   * `last-writer-wins`, the deletion is stored even then, so that it wins against earlier writes that have not arrived yet.
   * @throws CONFIG_INVALID if the collection has a `Mergeable`; REPLICA_STALE_CONTEXT as for `put`
   */
  delete(
    tx: Tx | AnyHoldfast,
    collection: PlainName<C>,
    key: string,
    options?: WriteOptions,
  ): Promise<Change | undefined>
  /**
   * Reads a record from this database, in `tx` if you pass it first. The result has the context for the next
   * write.
   * @throws REPLICA_BEHIND if the writes in `atLeast` do not arrive within `waitTimeoutMs`;
   * PAYLOAD_INVALID if the value does not fit this member's schema; REPLICA_MERGE_FAILED
   */
  get<Name extends CollectionName<C>>(
    collection: Name,
    key: string,
    options?: ReadOptions,
  ): Promise<FoundRecord<ValueOf<C, Name>>>
  get<Name extends CollectionName<C>>(
    tx: Tx | AnyHoldfast,
    collection: Name,
    key: string,
    options?: ReadOptions,
  ): Promise<FoundRecord<ValueOf<C, Name>>>
  /**
   * Returns one page of the records in this database, sorted by the code points of their keys. Deleted records
   * are omitted. A record that this member cannot read has an `error`, and does not fail the page.
   *
   * Pass `next` as `after` for the following page. The pages do not form a consistent snapshot.
   *
   * @throws CONFIG_INVALID for an undeclared collection or an invalid option
   * @see CouchDB's `_all_docs`
   * @example
   * ```ts
   * const { records, next } = await replica.list('cart', { prefix: 'berlin/' })
   * ```
   */
  list<Name extends CollectionName<C>>(
    collection: Name,
    options?: ListRecordsOptions,
  ): Promise<RecordPage<ValueOf<C, Name>>>
  list<Name extends CollectionName<C>>(
    tx: Tx | AnyHoldfast,
    collection: Name,
    options?: ListRecordsOptions,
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
   *   changed: async (tx, { key }) => console.log(await replica.get(tx, 'cart', key)),
   * })
   * ```
   */
  changes(collection: CollectionName<C>): ChangesTopic<Tx>
  /**
   * Waits until enough members are known to have the change. Call it after COMMIT. It sends the record to the
   * `peers` of `replication`, even if another process runs the worker. A member that is not in `peers`
   * confirms over the broker if the write set `confirm: true`. Otherwise, its confirmation arrives when the
   * members next synchronize.
   *
   * A member that is only reached through others confirms after several exchanges, and only while all members
   * are in contact.
   *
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
  /**
   * Removes a record's conflicts, and with them its former values, from this member's log, and returns their number.
   * Each member has its own log, so call it at all of them.
   * @example
   * ```ts
   * await replica.purgeConflicts(hf, 'cart', 'ada')
   * ```
   */
  purgeConflicts(tx: Tx | AnyHoldfast, collection: CollectionName<C>, key: string): Promise<number>
  /** Declares the work of sending and receiving changes, and of calling peers, for `hf.worker`. Every member runs it. */
  replication(options?: ReplicationOptions): ReplicationDefinition
}

/**
 * Returns this database's replica of a set of records. Members accept writes while they are cut off from each
 * other, and converge when they can exchange changes again. Each collection chooses how conflicts merge.
 *
 * A store holds one set. The methods of a replica with another `set` or `id` throw CONFIG_INVALID.
 *
 * An id has at most 60 characters. A message contains all versions of a record, so keep values small if the
 * broker has a low size limit.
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
 * await hf.transaction((tx) => replica.update(tx, 'cart', 'ada', (cart = []) => [...cart, 'soup']))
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
  /** The `peers` that were passed to the latest call of `replication`. */
  let links: Readonly<Record<ReplicaId, PeerLink>> = {}

  /**
   * Checks that the store belongs to this replica set. The check follows the read, because another set could
   * claim an empty store just before the read.
   */
  function checked<T>(reading: Promise<T>, on: Store | Transaction = store): Promise<T> {
    return reading.then(async (result) => {
      await local.checkStore(on)
      return result
    })
  }

  function readIn<T>(subject: string, tx: unknown, read: (on: Store | Transaction) => Promise<T>) {
    const body = (on: Store | Transaction) => checked(read(on), on)
    return isHoldfast(tx) && tx[INTERNALS].store === store
      ? body(store)
      : inTransactionOf(subject, hf, tx, body)
  }

  /**
   * Runs `write` in the application's transaction, after validating the key and the collection. `write`
   * validates the remaining arguments.
   */
  function writeIn<T>(
    subject: string,
    tx: unknown,
    record: RecordId,
    write: (open: Transaction, collection: Collection) => Promise<T>,
  ) {
    const body = async (open: Transaction) => {
      checkArguments(subject, isName('key', record.key))
      const collection = collectionOf(subject, settings, record.collection)
      return inTurn({ subject, store, tx: isHoldfast(tx) ? open : (tx as object), record }, () =>
        write(open, collection),
      )
    }
    return inTransactionOf(subject, hf, tx, body, { hasCallback: true, mayRunAlone: true })
  }

  /** Deletes the record if `value` is undefined. */
  async function putIn(
    open: Transaction,
    collection: Collection,
    key: string,
    value: unknown,
    given: WriteOptions,
  ) {
    await local.identify(open)
    return putRecord(local, open, { collection, record: { collection: collection.name, key }, given }, value)
  }

  return {
    id,
    members,
    put: (tx, name, key, value, given) =>
      writeIn('replica.put', tx, { collection: name, key }, (open, collection) => {
        checkArguments(
          'replica.put',
          value !== undefined || 'value is undefined; use delete() to remove a record',
          // A `Mergeable` cannot be written with `put`, because two callers that have read the same state
          // would give their changes the same number.
          !isMergeable(collection.merge) ||
            'a mergeable value cannot be replaced with put(); change it with update()',
        )
        return putIn(
          open,
          collection,
          key,
          value,
          resolveOptions('replica.put', WriteOptions, given),
        ) as Promise<Change>
      }),
    update: (tx, name, key, change, options) =>
      writeIn('replica.update', tx, { collection: name, key }, async (open, collection) => {
        checkArguments('replica.update', isFunction('the change', change))
        const given = resolveOptions('replica.update', UpdateOptions, options)
        await local.identify(open)
        return updateRecord(local, open, { collection, record: { collection: name, key }, given }, change)
      }),
    delete: (tx, name, key, given) =>
      writeIn('replica.delete', tx, { collection: name, key }, (open, collection) => {
        // A `Mergeable` cannot be deleted. If it were created again, this replica's counters would restart,
        // and merges would drop its later writes.
        checkArguments(
          'replica.delete',
          !isMergeable(collection.merge) ||
            'a mergeable value cannot be deleted; subtract its total or remove its elements',
        )
        return putIn(open, collection, key, undefined, resolveOptions('replica.delete', WriteOptions, given))
      }),
    async get(...all: unknown[]) {
      const [tx, name, key, given] = splitTx<[string, string, unknown]>(store, all)
      checkArguments('replica.get', isName('key', key))
      const collection = collectionOf('replica.get', settings, name)
      const options = resolveOptions('replica.get', ReadOptions, given)
      const read = (on: Store | Transaction) =>
        readLocalRecord(on, { id, record: { collection: name, key }, collection }, options)
      const found = readIn('replica.get', tx, read)
      return found as Promise<FoundRecord<never>> // the interface declares the type of the values
    },
    async list(...all: unknown[]) {
      const [tx, name, given] = splitTx<[string, unknown]>(store, all)
      const collection = collectionOf('replica.list', settings, name)
      const options = resolveOptions('replica.list', ListRecordsOptions, given)
      const page = readIn('replica.list', tx, (on) => listRecords(on, collection, options))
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
    async conflicts(filter) {
      if (typeof filter?.collection === 'string')
        collectionOf('replica.conflicts', settings, filter.collection)
      return checked(listConflicts(store, filter))
    },
    conflict: (conflictId) => checked(showConflict(store, conflictId)),
    purgeConflicts: (tx, collection, key) =>
      writeIn('replica.purgeConflicts', tx, { collection, key }, async (open) => {
        await local.checkStore(open)
        return purgeConflicts(open, { collection, key })
      }),

    replication(given = {}) {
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
            isLinked || `the peers option does not contain a link to ${show(peer)}`,
          )
          return current('replication.pull').pull(peer)
        },
        stats: () => current('replication.stats').stats(),
      }
    },
  }
}
