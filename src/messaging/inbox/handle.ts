import { failpoint } from '../../core/diagnostics/failpoint.ts'
import { writeIdempotencyRecord } from '../../primitives/idempotency/record.ts'
import type { Transaction } from '../../store/store.ts'
import type { Message } from '../broker/broker.ts'
import { inboxSource } from '../consumer-id.ts'
import { type ReceivedMessage, type ReceiveOptions, receive } from './received-message.ts'

/**
 * Returns the key of the idempotency record, which records that the group has handled the message. The key
 * includes the topic, so different topics may use the same ids.
 */
export function idempotencyRecordOf(group: string, message: Pick<Message, 'id' | 'topic'>) {
  return { scope: inboxSource(group), id: message.id, phase: message.topic }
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
  const record = { ...idempotencyRecordOf(options.group, message), retentionMs: options.retentionMs }
  if ((await writeIdempotencyRecord(tx, record)).kind === 'repeated') return 0
  await failpoint('inbox.handle.recorded')
  await work(receive(message, options))
  await failpoint('inbox.handle.worked')
  return 1
}
