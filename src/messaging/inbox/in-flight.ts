import type { Transaction } from '../../store/store.ts'
import type { Message } from '../broker/broker.ts'
import type { PendingRow, QueueDelivery } from '../queue/claim.ts'

/** One message in flight. */
export interface InFlightMessage {
  readonly message: Message
  readonly delivery: Pick<QueueDelivery, 'ack' | 'pending'>
  /** The message was delivered before, or may have been. */
  readonly redelivered: boolean
  readonly retried: DeadLetterRetry | undefined
  /** True if the message was read from `inbox_parked`. Its `ack` notifies `Parking`, not the broker. */
  readonly isParked: boolean
  /** The number of the current or next attempt. */
  attempt: number
  /** The last error in this process. If the message is parked, the error is stored for operators. */
  error: string | null
  /**
   * Set if the message must not be handled again, because an operator has made it a dead letter, or because
   * its handler has committed or rolled back the transaction itself.
   */
  abandoned?: Error | undefined
  /**
   * The number of consecutive failures that did not count as attempts, because the store or a service was
   * down, or the handler was missing.
   */
  storeFailures: number
  /** Consecutive attempts that lost their connection although the store was working. */
  losses: number
  /**
   * The consumer's count of recoveries when the current attempt began. Used to recognize a failure that
   * predates the latest recovery.
   */
  recoveriesBefore: number
  /** True if the current attempt is already recorded in `inbox_attempt`, or does not need to be recorded. */
  counted: boolean
  /** True if the message has a row in `inbox_attempt`, which must be deleted when the message is finished. */
  hasRow: boolean
  /**
   * If true, no other handler runs while this message is handled. This shows whether the message is the cause
   * of repeated crashes.
   */
  alone: boolean
}

/** The callbacks for handling a retried dead letter. See dead-letter-retries.ts. */
export interface DeadLetterRetry {
  /** The id of the dead letter. */
  readonly id: string
  /** The number of earlier attempts. */
  readonly attempts: number
  /** Called right before the handler. Returns false if the dead letter is no longer marked for a retry. */
  begin(): Promise<boolean>
  /** Deletes the dead letter in the handler's transaction. Returns false if it is gone, or has just been overtaken. */
  claim(tx: Transaction): Promise<boolean>
  /** Called if the handler has failed. */
  failed(error: unknown): Promise<void>
  /** Called if a lost lease, a shutdown or a store failure has interrupted the attempt. */
  interrupted(): Promise<void>
  /** Called last, whatever the result. */
  ended(): void
}

export function newInFlight(
  given: Pick<InFlightMessage, 'message' | 'delivery' | 'redelivered' | 'retried'>,
): InFlightMessage {
  return {
    ...given,
    isParked: false,
    attempt: 1 + (given.retried?.attempts ?? 0),
    error: null,
    storeFailures: 0,
    losses: 0,
    recoveriesBefore: 0,
    counted: false,
    hasRow: false,
    alone: false,
  }
}

/** Returns the rows that the transaction must claim if it finishes or parks these messages. */
export function pendingRowsOf(works: readonly InFlightMessage[]): PendingRow[] {
  return works.map(({ delivery }) => delivery.pending).filter((row) => row !== undefined)
}

/** Retried and redelivered messages are always handled individually. */
export function mayBatch(work: InFlightMessage): boolean {
  return work.attempt === 1 && !work.counted && !work.redelivered && work.retried === undefined
}

/** Retry the message after a pause. */
export interface Retry {
  /** With `wait`, later messages of its key wait. With `aside`, they overtake it. */
  readonly kind: 'wait' | 'aside'
  readonly waitMs: number
  /** True if an outage has only just begun. The message then waits in memory, and is not parked. */
  readonly isShortOutage: boolean
}

/** Tells the scheduler what to do with a message or batch after an attempt. */
export type Disposition =
  /** The message is finished. */
  | { readonly kind: 'settled' }
  /** Run the message again while no other handler runs. */
  | { readonly kind: 'alone' }
  /** Run the messages of the batch one by one. */
  | { readonly kind: 'singly' }
  | Retry
  /** The partition is lost. The broker delivers the message again. */
  | { readonly kind: 'dropped' }
