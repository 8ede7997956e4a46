/** The options and topics with which a saga sends commands, and receives replies and signals. */
import type { INTERNALS } from '../../core/validation/private-keys.ts'
import type { SchemaInput, StandardSchemaV1 } from '../../core/validation/standard-schema.ts'
import type { OutboundMessage } from '../../messaging/outbox/message.ts'
import type { Outbox } from '../../messaging/outbox/outbox.ts'
import type { Guard } from '../journal/claim-guard.ts'

/** The schemas of a saga's signals, by name. */
export type SignalSchemas = Readonly<Record<string, StandardSchemaV1>>

export type Schemas = Readonly<Record<string, StandardSchemaV1>>

/** The part of an `hf.topic` object that a step needs. */
export interface CommandTopic<Events extends Schemas> {
  readonly name: string
  readonly [INTERNALS]: {
    readonly outbox: Outbox
    readonly events: Events
    /** Validates an event and returns its message. */
    toMessage(type: string, data: unknown): OutboundMessage | Promise<OutboundMessage>
  }
}

/** A result of `defineSagaReplies`. */
export interface ReplyTopic {
  readonly [INTERNALS]: {
    readonly replyTopic: string
    /**
     * Delivers the replies to the saga `caller` that are still in the outbox or the queue. See
     * replies-in-transit.ts.
     */
    collect?(caller: string, guard: Guard, lateMs: number): Promise<void>
  }
}

type EventOf<Events extends Schemas> = {
  [Type in keyof Events & string]: { readonly type: Type; readonly data: SchemaInput<Events[Type]> }
}[keyof Events & string]

export interface MessageOptions<Reply, Events extends Schemas> {
  /**
   * If set, the call waits for a reply. After `timeoutMs`, it is compensated and fails with WAIT_TIMEOUT. If
   * the consumer declines the command, it fails with SAGA_STEP_FAILED. By default, the call does not wait.
   *
   * After a refusal, `holdfast sagas retry ID --from STEP` sends the step again. Other consumers may have
   * applied a declined command, so if it has no `compensate`, you must accept the repeat.
   */
  readonly reply?: ReceiveOptions<Reply> & { readonly on: ReplyTopic }
  /**
   * The event that compensates the step, by default on the same topic. The saga does not wait for a reply.
   */
  readonly compensate?: { readonly topic?: CommandTopic<Events> } & NoInfer<EventOf<Events>>
}

export interface ReceiveOptions<Payload> {
  /**
   * The wait fails with WAIT_TIMEOUT after this time, or at this date. A date in the past counts as now. Default: no
   * limit.
   */
  readonly timeoutMs?: number | Date
  /**
   * Validates the payload, and determines its type. Default: the schema in the saga's option `signals`, or
   * none.
   */
  readonly schema?: StandardSchemaV1<unknown, Payload>
}
