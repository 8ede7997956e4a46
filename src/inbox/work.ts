import type { Delivery, Message } from '../broker/index.ts'
import type { LeaseEpoch } from '../effects/index.ts'
import type { Transaction } from '../store/index.ts'
import type { Activity } from '../worker/background.ts'
import type { Parking } from './parking.ts'

/** The source of messages: one subscription to one partition, under one epoch of its lease. */
export interface MessageSource {
  readonly topic: string
  readonly partition: number
  readonly lease: LeaseEpoch
  /** This many of the next messages may have been in flight when the process of the previous holder died. */
  suspects: number
  /** Fires if handlers must stop: the lease is lost, or `stop` has waited for `drainMs`. */
  readonly signal: AbortSignal
  /** Reports failures of the store while a message was handled. */
  readonly handling: Activity
  readonly parking: Parking
  /** Reports that another process has the partition, before the keeper of the lease has noticed it. */
  lose(error: unknown): void
}

/** One message in flight. */
export interface Work {
  readonly message: Message
  readonly delivery: Pick<Delivery, 'ack'>
  /** The message was delivered before, or may have been. */
  readonly redelivered: boolean
  /** Why the message cannot be stored as it is. Undefined if it can. */
  readonly fault: string | undefined
  readonly retried: Retried | undefined
  /** The message was read from `inbox_parked`. Its `ack` only reports that it has left memory. */
  readonly isParked: boolean
  /** The number of the attempt that runs or comes next. */
  attempt: number
  /** The error of the last attempt in this process, for operators. */
  error: string | null
  /** Consecutive failures of the store. */
  storeFailures: number
  /** True if `attempt` is stored in `inbox_attempt`, or needs no row there. */
  counted: boolean
  /** True if `inbox_attempt` has a row that must be deleted. */
  hasRow: boolean
  /** The message was in flight in more than one crash. It runs alone, so that the next crash blames only the culprit. */
  alone: boolean
}

/** How a retried dead letter differs from a message of the broker. See dead-letter-retries.ts. */
export interface Retried {
  /** Attempts before this one. */
  readonly attempts: number
  /** Called right before the handler. Returns false if the request no longer exists. */
  begin(): Promise<boolean>
  /** Called in the handling transaction, instead of the insert of the effect row. Returns false if the letter is gone. */
  claim(tx: Transaction): Promise<boolean>
  /** The handler failed. */
  failed(error: unknown): Promise<void>
  /** The attempt ended for another reason: the lease was lost, the consumer stops, or the store failed. */
  interrupted(): Promise<void>
  /** The letter is no longer in flight. */
  ended(): void
}

export function newWork(
  given: Pick<Work, 'message' | 'delivery' | 'redelivered' | 'fault' | 'retried'>,
): Work {
  return {
    ...given,
    isParked: false,
    attempt: 1 + (given.retried?.attempts ?? 0),
    error: null,
    storeFailures: 0,
    counted: false,
    hasRow: false,
    alone: false,
  }
}

/** Batches contain only new messages. A message that has failed or was delivered before is handled alone. */
export function mayBatch(work: Work): boolean {
  return (
    work.attempt === 1 &&
    !work.counted &&
    !work.redelivered &&
    work.retried === undefined &&
    work.fault === undefined
  )
}

/** The scheduler's next step with a message, or with the messages of a batch, after an attempt. */
export type Disposition =
  /** The message is finished. */
  | { readonly kind: 'settled' }
  /** Run it again while nothing else runs. */
  | { readonly kind: 'alone' }
  /** Run the messages of the batch one by one. */
  | { readonly kind: 'singly' }
  /** Run it again after a pause. Later messages of the key wait. */
  | { readonly kind: 'wait'; readonly waitMs: number }
  /** Run it again after a pause. Later messages of the key do not wait. */
  | { readonly kind: 'aside'; readonly waitMs: number }
  /** The partition is lost. The broker delivers the message again. */
  | { readonly kind: 'dropped' }
