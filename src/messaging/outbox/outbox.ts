import { CONTEXT_HEADER, captureContext } from '../../core/context/carrier.ts'
import { failpoint } from '../../core/diagnostics/failpoint.ts'
import type { Log } from '../../core/diagnostics/log.ts'
import { Announcer } from '../../store/notifications.ts'
import { wakeAfter } from '../../store/orm/call-in.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Flush, Store, Transaction } from '../../store/store.ts'
import { JoinedScope } from '../../store/transaction/joined-scope.ts'
import { Scope } from '../../store/transaction/scope.ts'
import { execute, query, runSteps, type Steps, wait } from '../../store/transaction/steps.ts'
import { expectAtRelays, wakeRelays } from '../local-relays.ts'
import { withCausedId } from './caused-id.ts'
import { createRow } from './create-row.ts'
import { type OutboundMessage, type OutboxOptions, type OutboxRow, prepareMessage } from './message.ts'
import { insertLater, insertMessages, insertOne } from './publish-statements.ts'

/** Identifies a published message. Consumers drop duplicates by this id. */
export interface Published {
  readonly id: string
}

/** The outbox of all topics that do not specify their own broker. */
export const DEFAULT_OUTBOX = 'default'

const BATCH_CHARACTERS = 16_000_000

/** A cancellation is queued like a message, so that a rollback to a savepoint discards it too. */
type Queued = OutboxRow | { readonly cancels: OutboxRow }

function withoutCancelled(items: readonly Queued[]): OutboxRow[] {
  const cancelled = new Set(items.filter((item) => 'cancels' in item).map(({ cancels }) => cancels))
  return items.filter((item): item is OutboxRow => !('cancels' in item) && !cancelled.has(item))
}

/** An outbox on the tables of one store. Creating it uses no I/O. `createRelay` sends its messages. */
export class Outbox {
  readonly name: string
  readonly store: Store
  readonly #options: OutboxOptions
  readonly #announcer: Announcer

  /** `log` receives a line if notifications fail. */
  constructor(store: Store, name: string, log: Log, maxPayloadBytes = 1_048_576) {
    this.name = name
    this.store = store
    this.#options = { name, maxPayloadBytes }
    this.#announcer = new Announcer(store, 'messages', log)
  }

  /**
   * Adds a message to a transaction of this outbox's store. If Holdfast opened the transaction, one statement
   * inserts all messages directly before COMMIT. If a database library opened it, this call inserts the
   * message.
   *
   * Guarantee: if the transaction commits, the broker receives the message at least once. If it rolls back,
   * the broker never receives the message.
   *
   * See docs/essentials/events.md for the order of messages.
   * @throws PAYLOAD_INVALID with the path of each invalid field. The message is not added.
   */
  async publish(tx: Transaction, message: OutboundMessage): Promise<Published> {
    return runSteps(this.#publishSteps(tx, message))
  }

  *#publishSteps(tx: Transaction, message: OutboundMessage): Steps<Published> {
    const row = yield* this.toRow(tx, message)
    yield* this.addRows(tx, [row])
    return { id: row.id }
  }

  /**
   * Encodes a message without publishing it. Use this to find an invalid message early, before a transaction
   * that must not fail.
   * @throws the errors of `publish`
   */
  check(message: OutboundMessage): void {
    prepareMessage(this.#options, message)
  }

  /** The first half of `publish`: encodes a message for `addRows`, and writes nothing. */
  *toRow(tx: Transaction, message: OutboundMessage): Steps<OutboxRow> {
    return createRow(this.#options, yield* withCausedId(tx, withContext(this.store, message)))
  }

  /** The second half of `publish`, for any number of messages, which keep their order. */
  *addRows(tx: Transaction, rows: readonly OutboxRow[]): Steps<void> {
    const [first] = rows
    if (first === undefined) return
    if (!(tx instanceof JoinedScope)) {
      for (const row of rows) tx.beforeCommit(this.#flush, row)
      return
    }
    const isProvisional =
      tx.store.dialect.name === 'postgres' && rows.every((row) => row.lockId === undefined)
    if (isProvisional && rows.length === 1 && first.delayMs === 0) {
      yield tx.runWrites([insertOne(tx.store, this.name, first)])
      this.#wakeAfter(tx, rows)
      yield* wait(failpoint('outbox.publish.flushed'))
    } else yield* this.#write(tx, rows, { isProvisional })
  }

  /**
   * Deletes a delayed message, and returns whether there was one. A relay locks the row before moving it to
   * the outbox, so the message is either cancelled or sent, never both. Searches all outboxes, because a
   * deploy may have changed the topic's broker.
   */
  *cancelSteps(tx: Transaction, topic: string, id: string): Steps<boolean> {
    const queued = tx instanceof Scope ? withoutCancelled(tx.queued(this.#flush)) : []
    const own = queued.filter((row) => row.delayMs > 0 && row.id === id && row.topic === topic)
    for (const row of own) tx.beforeCommit(this.#flush, { cancels: row })
    const deleted = yield* query(
      tx,
      sql`
        delete from ${this.store.table('outbox_later')}
        where message_id = ${id}
          and topic = ${topic}
        returning id`,
    )
    return own.length + deleted.length > 0
  }

  /**
   * Inserts the queued messages before COMMIT. `beforeCommit` groups the messages by callback, so the
   * callback must always be the same function object.
   */
  readonly #flush: Flush<Queued> = Object.assign(
    async (tx: Transaction, items: readonly Queued[]) => {
      const kept = withoutCancelled(items)
      return kept.length === 0 ? undefined : runSteps(this.#write(tx, kept))
    },
    { queuedBy: 'publish' },
  );

  /**
   * Inserts the rows. If Holdfast opened the transaction, returns the INSERTs for the store to execute.
   */
  *#write(tx: Transaction, rows: readonly OutboxRow[], { isProvisional = false } = {}): Steps<Sql[]> {
    const { dialect } = tx.store
    const { ready, later } = splitByDelay(rows)
    const lockIds = new Set(ready.flatMap((row) => (row.lockId === undefined ? [] : [row.lockId])))
    // Lock the keys before the INSERT assigns sequence numbers. The next writer of a key then gets its number
    // only after this transaction has committed.
    if (lockIds.size > 0 && dialect.lockIds !== undefined) yield* query(tx, dialect.lockIds([...lockIds]))
    const inserts = [
      ...inBatches(later).map((batch) => insertLater(tx.store, this.name, batch)),
      ...inBatches(ready).map((batch) => insertMessages(tx.store, this.name, batch, { isProvisional })),
    ]
    if (tx.joined) for (const insert of inserts) yield* execute(tx, insert)
    else expectAtRelays(tx.store, this.name, ready)
    this.#wakeAfter(tx, rows)
    yield* wait(failpoint('outbox.publish.flushed'))
    return tx.joined ? [] : inserts
  }

  #wakeAfter(tx: Transaction, rows: readonly OutboxRow[]): void {
    const partitions = rows.some((row) => row.delayMs > 0) ? undefined : rows.map((row) => row.partition)
    wakeAfter(tx, () => this.#wake(partitions))
  }

  #wake(partitions: readonly number[] | undefined): void {
    const held = wakeRelays(this.store, this.name, partitions)
    if (!held) this.#announcer.announce(...new Set<string | number>(partitions ?? ['']))
  }
}

function splitByDelay(rows: readonly OutboxRow[]): {
  ready: readonly OutboxRow[]
  later: readonly OutboxRow[]
} {
  if (!rows.some((row) => row.delayMs > 0)) return { ready: rows, later: [] }
  return {
    ready: rows.filter((row) => row.delayMs === 0),
    later: rows.filter((row) => row.delayMs > 0),
  }
}

/** Splits rows into the batches of one INSERT each, because drivers and servers limit the size of a parameter. */
function inBatches(rows: readonly OutboxRow[]): OutboxRow[][] {
  const batches: OutboxRow[][] = []
  let size = Number.POSITIVE_INFINITY
  for (const row of rows) {
    if (size >= BATCH_CHARACTERS) {
      batches.push([])
      size = 0
    }
    batches.at(-1)?.push(row)
    size += row.payload.length + (row.headers?.length ?? 0)
  }
  return batches
}

/** Adds the caller's context, unless the message already has one, as the message of a saga does. */
function withContext({ context }: Store, message: OutboundMessage): OutboundMessage {
  const captured = captureContext(context)
  return captured === null
    ? message
    : { ...message, headers: { [CONTEXT_HEADER]: captured, ...message.headers } }
}
