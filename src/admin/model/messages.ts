import type { Content, ErrorView } from './content.ts'
import type { Count, Paging, TextFilter } from './lists.ts'

export interface DeliveryOverview {
  readonly outboxes: readonly OutboxView[] | null
  readonly queueGroups: readonly QueueGroupView[] | null
  readonly parked: readonly ParkedView[] | null
  readonly nowMs: number
}

export interface OutboxView {
  readonly name: string
  readonly ready: Count
  /** Messages that the broker rejected, and later messages with the same key. */
  readonly blocked: Count
  /** How many messages the broker rejected. Unlike `blocked`, excludes the messages waiting behind them. */
  readonly failing: number
  readonly delayed: Count
  /** The lag: the age of the oldest ready or blocked message. */
  readonly oldestAgeMs: number
}

export interface QueueGroupView {
  readonly topic: string
  readonly group: string
  readonly backlog: number
  readonly oldestAgeMs: number
}

export interface ParkedView {
  /** The consumer group, as `inbox/<group>`. */
  readonly source: string
  readonly topic: string
  readonly messages: Count
  readonly oldestAgeMs: number
}

/**
 * The reason why a message waits:
 * - `ready`: it is in an outbox and waits for the relay.
 * - `blocked`: the broker rejected this message, or an earlier one with the same key.
 * - `delayed`: it was published with a delay.
 * - `queued`: it is in the store queue and waits for a consumer group.
 * - `parked`: a consumer failed on this message or on an earlier one with the same key, or the key is busy.
 */
export type MessageState = 'ready' | 'blocked' | 'delayed' | 'queued' | 'parked'

/** Selects messages whose last attempt has failed, and which therefore block their key. */
export interface FailingMessageFilter extends TextFilter {
  /** Selects only these items. Default: any. */
  readonly ids?: readonly string[]
  /** `outbox/<name>` or `inbox/<group>`. Default: any. */
  readonly source?: string
  /** The name of the topic. Default: any. */
  readonly topic?: string
  /** The key of the message. Default: any. */
  readonly key?: string
  /** Default: both. */
  readonly state?: 'parked' | 'blocked'
  /** A message id or a key, or a text to find in those, the error or the payload. Default: none. */
  readonly search?: string
}

/** Selects waiting messages, oldest first. Reads only about 10,000 messages: see ../queries/messages.ts. */
export interface MessageQuery extends Paging {
  readonly filter: TextFilter & {
    readonly state: MessageState
    /** `outbox/<name>` or `inbox/<group>`. Default: any. */
    readonly source?: string
    /** The name of the topic. Default: any. */
    readonly topic?: string
    /** The key of the message. Default: any. */
    readonly key?: string
    /** A message id or a key, or a text to find in those, the error or the payload. Default: none. */
    readonly search?: string
  }
}

export interface WaitingMessage {
  /** An opaque id to pass to `Admin.message`. */
  readonly id: string
  readonly state: MessageState
  /** `outbox/<name>` or `inbox/<group>`. */
  readonly source: string
  readonly topic: string
  readonly key: string | null
  readonly messageId: string
  readonly sinceMs: number
  /** The time of the next attempt, or the end of the delay. */
  readonly dueAtMs: number | null
  /** The number of failed attempts. */
  readonly attempts: number
  /** The innermost cause of the last failure, in one line. */
  readonly reason: string | null
  /** An operator's request, until a worker carries it out. Otherwise null. */
  readonly request: 'retry' | 'give-up' | null
  /** One sentence that explains why the message waits. */
  readonly why: string
}

export interface MessageDetails extends WaitingMessage {
  readonly error: ErrorView | null
  readonly payload: Content
  readonly headers: Content
}
