import { failpoint } from '../../core/diagnostics/failpoint.ts'
import { recordEffects, recordOne } from '../../primitives/idempotency/record.ts'
import type { LeaseRef } from '../../primitives/lease/lease.ts'
import type { Transaction } from '../../store/store.ts'
import { runSteps, type Steps, wait } from '../../store/transaction/steps.ts'
import type { Message } from '../broker/broker.ts'
import type { TopicOptions } from '../topics.ts'
import { type ReceivedMessage, receive } from './received-message.ts'

/** The result of `inbox.handle`. */
export type Handled<Result> =
  | { readonly kind: 'handled'; readonly result: Result }
  /** The group has handled the message before. `work` did not run. */
  | { readonly kind: 'duplicate' }

export interface InboxRules {
  readonly topics: ReadonlyMap<string, TopicOptions>
  readonly maxPayloadBytes: number
}

/**
 * Returns the key of the idempotency record, which records that the group has handled the message. The key
 * includes the topic, so different topics may use the same ids.
 */
export function idempotencyRecordOf(group: string, message: Pick<Message, 'id' | 'topic'>) {
  return { scope: `inbox/${group}`, id: message.id, phase: message.topic }
}

interface HandleOptions {
  readonly group: string
  /** If set, inserting the idempotency record fails after another holder has taken over this lease. */
  readonly lease?: LeaseRef | undefined
  /** True for a retried dead letter. Skips the duplicate check, which would always reject it. */
  readonly isRetried?: boolean
}

/**
 * Handles one message. Inserts the idempotency record before `work` starts, for two reasons:
 * - A concurrent duplicate waits for this transaction, because it inserts the same primary key.
 * - If this process has lost its lease, it fails before it does any work.
 */
export function* handleMessage<Tx extends Transaction, Result>(
  tx: Tx,
  message: Message,
  work: (message: ReceivedMessage) => Result | PromiseLike<Result>,
  rules: InboxRules,
  { group, lease, isRetried = false }: HandleOptions,
): Steps<Handled<Result>> {
  yield* wait(failpoint('inbox.handle.begun'))
  if (!isRetried) {
    const record = idempotencyRecordOf(group, message)
    const { kind } = yield* recordOne(tx, lease === undefined ? record : { ...record, lease })
    if (kind === 'repeated') return { kind: 'duplicate' }
  }
  yield* wait(failpoint('inbox.handle.recorded'))
  const received = yield* receive(message, rules.topics.get(message.topic), rules.maxPayloadBytes)
  const result = yield* wait(work(received))
  yield* wait(failpoint('inbox.handle.worked'))
  return { kind: 'handled', result }
}

/**
 * Handles several messages of one topic, with one statement for all idempotency records. Returns the number
 * of new messages.
 */
export async function handleBatch(
  tx: Transaction,
  messages: readonly Message[],
  work: (messages: readonly ReceivedMessage[]) => Promise<void>,
  rules: InboxRules,
  { group, lease }: { readonly group: string; readonly lease: LeaseRef },
): Promise<number> {
  await failpoint('inbox.handle.begun')
  const fresh = await recordNew(tx, messages, group, lease)
  await failpoint('inbox.handle.recorded')
  const received = await Promise.all(
    fresh.map(async (message) =>
      runSteps(receive(message, rules.topics.get(message.topic), rules.maxPayloadBytes)),
    ),
  )
  if (received.length > 0) await work(received)
  await failpoint('inbox.handle.worked')
  return fresh.length
}

/** Inserts the idempotency records. Returns the new messages in order, without duplicates. */
async function recordNew(
  tx: Transaction,
  messages: readonly Message[],
  group: string,
  lease: LeaseRef,
): Promise<Message[]> {
  const byId = new Map<string, Message>()
  for (const message of messages) if (!byId.has(message.id)) byId.set(message.id, message)
  const { scope, phase } = idempotencyRecordOf(group, messages[0] as Message)
  const { first } = await recordEffects(tx, { scope, phase, ids: [...byId.keys()], lease })
  return [...byId.values()].filter((message) => first.has(message.id))
}
