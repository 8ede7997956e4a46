import { checkArguments, isFunction, isObject } from '../core/validation/arguments.ts'
import type { Broker } from '../messaging/broker/broker.ts'
import type { Collections, ValueOf } from '../replication/replica/collection.ts'
import type { FoundRecord, ReadOptions } from '../replication/replica/read.ts'
import { createReplica as createReplicaOn, type Replica } from '../replication/replica/replica.ts'
import type { ReplicaOptions } from '../replication/replica/replica-options.ts'
import type { Running } from '../replication/replica/running.ts'
import type { ReplicaStartOptions } from '../replication/replica/start-options.ts'
import type { Change, WriteOptions } from '../replication/replica/write.ts'
import type { Holdfast } from './holdfast.ts'
import { inTransactionOf } from './in-transaction.ts'
import { internalsOf, WORK, type WorkDefinition } from './internals.ts'

export interface ReplicationOptions
  extends Omit<ReplicaStartOptions, 'broker' | 'log' | 'autostart' | 'signal'> {
  /** Connects to the broker that delivers changes. Without one, members receive changes only by pulling. */
  readonly broker?: (() => Broker) | undefined
}

/** The background work of a replica. Its methods need a worker of this process that runs it. */
export interface ReplicationDefinition extends WorkDefinition, Pick<Running, 'pull' | 'stats'> {}

type CollectionName<C> = keyof C & string

/** One database's copy of a set of records. Every replica accepts reads and writes. */
export interface RecordReplica<Tx, C extends Collections>
  extends Pick<
    Replica<C>,
    'id' | 'members' | 'confirmed' | 'answer' | 'staleness' | 'status' | 'conflicts' | 'conflict'
  > {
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
    value: ValueOf<C, Name>,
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
    change: (value: ValueOf<C, Name> | undefined) => ValueOf<C, Name> | Promise<ValueOf<C, Name>>,
    options?: Omit<WriteOptions, 'context' | 'onStale'>,
  ): Promise<Change>
  /** Deletes the versions that the writer has seen. Returns undefined if there is nothing to delete. */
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
   * REPLICA_MERGE_FAILED
   */
  get<Name extends CollectionName<C>>(
    collection: Name,
    key: string,
    options?: ReadOptions & { readonly tx?: Tx },
  ): Promise<FoundRecord<ValueOf<C, Name>>>
  /** Declares the work of sending and receiving changes, pulling from peers and pruning, for `hf.worker`. */
  replication(options: ReplicationOptions): ReplicationDefinition
}

/**
 * Returns this database's replica of a set of records. Members accept writes while they are cut off from each
 * other, and converge when they can exchange changes again. Each collection chooses how conflicts merge.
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
  checkArguments('createReplica', isObject('options', options))
  const { store } = owner
  const replica = createReplicaOn(store, { log: owner.log, ...options })
  return {
    id: replica.id,
    members: replica.members,
    put: (tx, ...rest) => inTransactionOf('replica.put', hf, tx, (open) => replica.put(open, ...rest), true),
    update: (tx, ...rest) =>
      inTransactionOf('replica.update', hf, tx, (open) => replica.update(open, ...rest), true),
    delete: (tx, ...rest) =>
      inTransactionOf('replica.delete', hf, tx, (open) => replica.delete(open, ...rest), true),
    async get(collection, key, given = {}) {
      checkArguments('replica.get', isObject('options', given))
      const { tx, ...rest } = given
      if (!('tx' in given)) return replica.get(store, collection, key, rest)
      return inTransactionOf('replica.get', hf, tx, (open) => replica.get(open, collection, key, rest))
    },
    confirmed: (change, given) => replica.confirmed(change, given),
    answer: (request) => replica.answer(request),
    staleness: () => replica.staleness(),
    status: () => replica.status(),
    conflicts: (filter) => replica.conflicts(filter),
    conflict: (id) => replica.conflict(id),

    replication(given) {
      checkArguments('replica.replication', isObject('options', given))
      const { broker: openBroker, ...rest } = given
      checkArguments('replica.replication', openBroker === undefined || isFunction('broker', openBroker))
      let running: Running | undefined
      function create(): Running {
        const broker = openBroker?.()
        running = replica.start({ ...rest, broker, autostart: false })
        return closingWith(running, async () => broker?.close())
      }
      function current(): Running {
        checkArguments(
          'replication',
          running !== undefined || 'no worker of this process runs this replication',
        )
        return running as Running
      }
      return {
        [WORK]: { owner, part: { name: `replica ${options.set ?? 'default'}`, create } },
        pull: async (peer) => current().pull(peer),
        stats: () => current().stats(),
      }
    },
  }
}

/** Makes `stop` also close the broker that was opened for this run. */
function closingWith(running: Running, close: () => Promise<void>): Running {
  const stop = running.stop.bind(running)
  return Object.assign(running, {
    stop: (options?: Parameters<Running['stop']>[0]) => stop(options).finally(close),
  })
}
