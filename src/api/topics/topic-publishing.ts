/** The methods with which a topic publishes and cancels events. `Topic` documents them. */

import * as v from 'valibot'
import { checkArguments, isList, isName, isObject } from '../../core/validation/arguments.ts'
import { invalidAtIndex } from '../../core/validation/at-index.ts'
import {
  delay,
  type EntriesOf,
  resolveOptions,
  storedName,
  TEN_YEARS_MS,
  valueThat,
} from '../../core/validation/option-schemas.ts'
import { isReservedHeader } from '../../messaging/broker/record.ts'
import type { OutboxRow } from '../../messaging/outbox/message.ts'
import type { Outbox, Published } from '../../messaging/outbox/outbox.ts'
import { refuseIfAmbiguous } from '../../primitives/idempotency/ambiguous-call.ts'
import { isHoldfast } from '../../store/orm/call-in.ts'
import type { Store, Transaction } from '../../store/store.ts'
import type { Steps } from '../../store/transaction/steps.ts'
import type { WriteIdentity } from '../../work/attempts/application-function.ts'
import { stepsInOrAlone } from '../in-transaction.ts'
import { noteCancelled, notePublished } from '../repeated-ids.ts'
import type { TopicFormat } from './topic-format.ts'

export interface PublishOptions {
  /**
   * Identifies the event. If you publish twice with the same id and type, each consumer handles the first event and
   * skips the second, as long as it remembers the first (its `retentionMs`). Default: a random UUID.
   *
   * Within one transaction, you can repeat an id with the same type and data, and each consumer handles one
   * event. If the type or data differ, `publish` throws `CONFIG_INVALID`, because the second event would be
   * lost. Give each event its own id.
   */
  readonly id?: string | undefined
  /**
   * Delays the event by this many milliseconds, or until this Date, by the database's clock. A time in the
   * past means now. Events with the same key that you publish later do not wait for it. Default 0.
   */
  readonly delayMs?: number | Date | undefined
  /** Consumers receive the headers unchanged. They have at most 16 KiB in total. Default: none. */
  readonly headers?: Readonly<Record<string, string>> | undefined
}

const Publish = v.object({
  id: v.optional(storedName()),
  // The delay may exceed the limit of `setTimeout`, because the due time is stored in the database.
  delayMs: v.optional(delay(TEN_YEARS_MS)),
  headers: v.optional(
    valueThat<Record<string, string>>('an object of strings', (value) => isObject('headers', value) === true),
  ),
} satisfies EntriesOf<PublishOptions>)

interface GivenEvent extends PublishOptions {
  readonly type: PropertyKey
  readonly data: unknown
}

export function publishingMethods(store: Store, outbox: Outbox, topic: string, format: TopicFormat) {
  const one = { subject: 'topic.publish', store, queues: true, mayRunAlone: true } as const
  const many = { ...one, subject: 'topic.publishMany' }
  const identityOf = (id: string | undefined): WriteIdentity | undefined =>
    id === undefined ? undefined : ['publish', topic, id]

  const refusalOf = (subject: string, tx: unknown, events: readonly (PublishOptions | undefined)[]) =>
    isHoldfast(tx) && Array.isArray(events) && events.some((event) => event?.id === undefined)
      ? refuseIfAmbiguous(`${subject} on "${topic}"`, store)
      : undefined

  /** Checks and encodes an event. `forget` must be called if its row is not added. */
  function* prepare(tx: Transaction, type: string, data: unknown, given: PublishOptions | undefined) {
    const options = given === undefined ? undefined : resolvePublishOptions(given)
    const message = yield* format.toMessage(type, data, options)
    const row = yield* outbox.toRow(tx, message)
    return { row, forget: options?.id === undefined ? undefined : notePublished(tx, options.id, message) }
  }

  function* prepareAll(tx: Transaction, events: readonly GivenEvent[]): Steps<OutboxRow[]> {
    checkArguments(many.subject, isList('the events', events))
    const prepared = []
    try {
      for (const event of events) {
        checkArguments(many.subject, isObject('the event', event))
        const { type, data, ...options } = event
        prepared.push(yield* prepare(tx, type as string, data, options))
      }
    } catch (error) {
      for (const { forget } of prepared) forget?.()
      throw invalidAtIndex(error, prepared.length) ?? error
    }
    return prepared.map(({ row }) => row)
  }

  return {
    publish: (tx: unknown, type: string, data: unknown, options?: PublishOptions): Promise<Published> =>
      refusalOf(one.subject, tx, [options]) ??
      stepsInOrAlone(
        tx,
        one,
        () => [identityOf(options?.id)],
        function* (open) {
          const { row } = yield* prepare(open, type, data, options)
          yield* outbox.addRows(open, [row])
          return { id: row.id }
        },
      ),

    publishMany: (tx: unknown, events: readonly GivenEvent[]): Promise<Published[]> =>
      refusalOf(many.subject, tx, events) ??
      stepsInOrAlone(
        tx,
        many,
        () => (Array.isArray(events) ? events.map((event) => identityOf(event?.id)) : [undefined]),
        function* (open) {
          const rows = yield* prepareAll(open, events)
          yield* outbox.addRows(open, rows)
          return rows.map(({ id }) => ({ id }))
        },
      ),

    cancel: (tx: unknown, id: string): Promise<boolean> =>
      stepsInOrAlone(
        tx,
        { subject: 'topic.cancel', store, mayRunAlone: true },
        () => [['cancel event', topic, id]],
        (open) => {
          checkArguments('topic.cancel', isName('id', id))
          noteCancelled(open, topic, id)
          return outbox.cancelSteps(open, topic, id)
        },
      ),
  }
}

function resolvePublishOptions(given: PublishOptions): PublishOptions {
  const options = resolveOptions('topic.publish', Publish, given)
  checkArguments(
    'topic.publish',
    ...Object.keys(options.headers ?? {}).map(
      (name) => !isReservedHeader(name) || `the header ${name} is reserved`,
    ),
  )
  return options
}
