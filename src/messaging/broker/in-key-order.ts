import { HoldfastError } from '../../core/errors/errors.ts'
import type { Message, PublishResult } from './broker.ts'

interface InKeyOrderOptions {
  /** The maximum number of messages that are sent but not yet confirmed. */
  readonly maxInFlight: number
  readonly signal: AbortSignal
}

/**
 * Sends messages with the same key one after another, and messages with different keys concurrently. This
 * keeps the order even if the broker loses one message and then accepts the next, for example during a change
 * of leader.
 *
 * Guarantee: a message is sent only after the broker has confirmed the previous message with the same key.
 * Nothing is sent after `signal` is aborted. `send` must not reject.
 */
export async function publishInKeyOrder(
  batch: readonly Message[],
  send: (message: Message) => PublishResult | Promise<PublishResult>,
  { maxInFlight, signal }: InKeyOrderOptions,
): Promise<PublishResult[]> {
  const results: (PublishResult | undefined)[] = batch.map(() => undefined)
  const groups = groupByKey(batch)
  let next = 0

  async function work(): Promise<void> {
    for (let group = groups[next++]; group !== undefined; group = groups[next++]) {
      for (const i of group) {
        if (signal.aborted) return
        const sent = send(batch[i] as Message)
        const result = sent instanceof Promise ? await sent : sent
        results[i] = result
        if (result.kind !== 'stored') break
      }
    }
  }

  const workers: Promise<void>[] = []
  while (workers.length < maxInFlight && next < groups.length) workers.push(work())
  await Promise.all(workers)
  if (!results.includes(undefined)) return results as PublishResult[]
  const notSent: PublishResult = {
    kind: 'unknown',
    error: signal.aborted ? signal.reason : new HoldfastError('MESSAGE_NOT_SENT', undefined),
  }
  return results.map((result) => result ?? notSent)
}

/** Groups the indexes of the batch by key, across topics. A message without a key gets its own group. */
function groupByKey(batch: readonly Message[]): number[][] {
  const groups: number[][] = []
  const byKey = new Map<string, number[]>()
  batch.forEach(({ key }, i) => {
    const group = key === null ? undefined : byKey.get(key)
    if (group !== undefined) {
      group.push(i)
      return
    }
    const fresh = [i]
    groups.push(fresh)
    if (key !== null) byKey.set(key, fresh)
  })
  return groups
}
