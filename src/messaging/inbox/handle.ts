import { failpoint } from '../../core/diagnostics/failpoint.ts'
import type { Transaction } from '../../store/store.ts'
import type { Message } from '../broker/broker.ts'
import { inboxSource } from '../consumer-id.ts'
import { eventTypeOf } from '../event-type.ts'
import { type EventIdentity, recordEvents } from './event-records.ts'
import { type ReceivedMessage, type ReceiveOptions, receive } from './received-message.ts'

/**
 * Returns the key of the idempotency record, which records that the group has handled the message. The key
 * includes the topic, so different topics may use the same ids.
 */
export function idempotencyRecordOf(group: string, message: Pick<Message, 'id' | 'topic'>) {
  return { scope: inboxSource(group), id: message.id, phase: message.topic }
}

export function identityOf(message: Message): EventIdentity {
  return { id: message.id, type: eventTypeOf(message) }
}

/**
 * Handles one message, unless the group has handled it before. Inserts the idempotency record before `work`
 * starts, so that a concurrent duplicate waits for this transaction. Returns the number of new messages.
 */
export async function handleMessage(
  tx: Transaction,
  message: Message,
  work: (message: ReceivedMessage) => unknown,
  options: ReceiveOptions & { readonly group: string; readonly retentionMs: number },
): Promise<0 | 1> {
  await failpoint('inbox.handle.begun')
  const { group, retentionMs } = options
  const [recordId] = await recordEvents(tx, { group, topic: message.topic, retentionMs }, [
    identityOf(message),
  ])
  if (recordId === undefined) return 0
  await failpoint('inbox.handle.recorded')
  await work(receive(message, options, recordId))
  await failpoint('inbox.handle.worked')
  return 1
}
