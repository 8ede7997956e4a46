import type { Broker } from 'holdfast/legacy'
import {
  type Background,
  backgroundGroup,
  createInbox,
  createOutbox,
  deadLetterTables,
  effectTables,
  failpoints,
  inboxTables,
  leaseTables,
  type Outbox,
  type OwnTransaction,
  outboxTables,
  type Sql,
  type Store,
  storeTables,
  type TableSet,
  type Transaction,
} from 'holdfast/legacy'
import type { DatabaseAddress } from '../shared/database.ts'
import { prepareTables } from '../shared/prepare.ts'
import { openStore } from '../shared/store.ts'

/**
 * Leases are short, so that the messages of a killed process wait only about a second. PostgreSQL needs
 * longer leases: a renewal takes three round trips, and losing a lease on a busy machine discards the work
 * in flight.
 */
const LEASE_MS = { sqlite: 700, postgres: 1_500 } as const

export interface RuntimeOptions {
  readonly database: DatabaseAddress
  readonly broker: Broker
  /** Tables to create in addition to the outbox and inbox tables. */
  readonly tables?: readonly TableSet[]
  /**
   * Decides whether to simulate a lost connection before or after a commit. `rateFactor` scales the
   * probability. Undefined if a proxy cuts real connections instead.
   */
  readonly losesCommit: ((rateFactor: number) => 'before' | 'after' | undefined) | undefined
  /** Wraps each transaction before the service receives it. Used by `--without transaction`. */
  readonly around?: (tx: OwnTransaction) => OwnTransaction
}

/** A message, as passed to a service's handler. */
export interface Received<Payload> {
  readonly id: string
  readonly headers: Readonly<Record<string, string>>
  readonly payload: Payload
}

/** The Holdfast components of one service: its store, outbox, relay and consumers. */
export interface Runtime {
  readonly store: Store
  readonly outbox: Outbox
  /** Runs a business transaction. An injected fault may lose the reply to its COMMIT. */
  transaction<T>(work: (tx: OwnTransaction) => Promise<T>): Promise<T>
  /** Runs a query in its own read-only transaction, so the result may become stale immediately. */
  read<Row extends object>(statement: Sql): Promise<Row[]>
  /** Handles each message of a topic once, in one transaction. */
  on<Payload>(
    topic: string,
    group: string,
    handle: (tx: OwnTransaction, message: Received<Payload>) => Promise<unknown>,
    source?: Broker,
  ): void
  /**
   * Injects commit faults into a transaction that the runtime did not start. Call this method after the
   * transaction's last write.
   */
  injectCommitFault(tx: OwnTransaction): void
  /** Counts the unsent messages in the outbox. */
  inFlight(): Promise<number>
  stop(): Promise<void>
}

export async function startRuntime(options: RuntimeOptions): Promise<Runtime> {
  const { database, broker, tables = [], losesCommit, around = (tx) => tx } = options
  const { store, close } = await openStore(database)
  await prepareTables(store, [
    storeTables,
    leaseTables,
    effectTables,
    outboxTables,
    deadLetterTables,
    inboxTables,
    ...tables,
  ])
  const outbox = createOutbox(store)
  const inbox = createInbox(store)
  const ttlMs = LEASE_MS[database.kind]
  const retry = { initialDelayMs: 20, maxDelayMs: 500 }
  const parts: Record<string, Background> = {
    relay: outbox.relay({ broker, ttlMs, maxPollIntervalMs: 100, retry }),
  }
  const injectCommitFault = losesCommit === undefined ? () => {} : injectLostCommits(losesCommit)
  const work = async <T>(tx: OwnTransaction, run: (tx: OwnTransaction) => Promise<T>): Promise<T> => {
    const result = await run(around(tx))
    injectCommitFault(tx)
    return result
  }

  return {
    store,
    outbox,
    injectCommitFault,
    transaction: (run) => store.transaction((tx) => work(tx, run)),
    read: (statement) => store.transaction((tx) => tx.query(statement), { readOnly: true }),
    on<Payload>(
      topic: string,
      group: string,
      handle: (tx: OwnTransaction, message: Received<Payload>) => Promise<unknown>,
      source = broker,
    ): void {
      parts[topic] = inbox.consumer({
        broker: source,
        topic,
        group,
        ttlMs,
        retry,
        handler: (tx, message) =>
          work(tx, async (scope) => void (await handle(scope, message as Received<Payload>))),
      })
    },
    async inFlight() {
      const { backlog, later } = await outbox.stats()
      return backlog + later
    },
    async stop() {
      failpoints.reset()
      await backgroundGroup(parts).stop({ drainTimeoutMs: 300 })
      await close()
    },
  }
}

/**
 * Simulates lost connections with the failpoints around COMMIT. Business transactions fail at the full rate.
 * The many small transactions of the relay, the consumers and the queue fail at a fraction of that rate.
 *
 * Returns a function that marks a transaction as a business transaction. Call it after the last write.
 */
function injectLostCommits(losesCommit: (rateFactor: number) => 'before' | 'after' | undefined) {
  let marked: 'before' | 'after' | undefined
  let lostAfter = 0
  failpoints.arm('store.commit.before', () => {
    const lost = marked ?? losesCommit(BACKGROUND_RATE_FACTOR)
    marked = undefined
    if (lost === 'before') throw new Error('connection lost')
    if (lost === 'after') lostAfter += 1
  })
  failpoints.arm('store.commit.after', () => {
    if (lostAfter === 0) return
    lostAfter -= 1
    throw new Error('connection lost')
  })
  const mark = async (_: Transaction, drawn: readonly ('before' | 'after')[]): Promise<void> => {
    marked = drawn[0]
  }
  return (tx: OwnTransaction): void => {
    const lost = losesCommit(1)
    if (lost !== undefined) tx.beforeCommit(mark, lost)
  }
}

const BACKGROUND_RATE_FACTOR = 0.02
