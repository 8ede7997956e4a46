import { HoldfastError } from '../core/errors.ts'
import type { Message, PublishResult } from './broker.ts'

export interface InKeyOrderOptions {
  /** Messages that are sent but not confirmed yet. */
  readonly inFlightMax: number
  readonly signal: AbortSignal
}

/**
 * Sends the messages of each key one after another, and different keys concurrently. This suits brokers that can lose
 * one message of a connection and accept the next, for example during a change of leader.
 *
 * Guarantee: the stored messages of each key are a prefix, because a message is sent only after the broker has confirmed
 * the previous one. `send` must not reject. Nothing is sent after `signal` fires.
 */
export async function publishInKeyOrder(
  batch: readonly Message[],
  send: (message: Message) => PublishResult | Promise<PublishResult>,
  { inFlightMax, signal }: InKeyOrderOptions,
): Promise<PublishResult[]> {
  const results: (PublishResult | undefined)[] = batch.map(() => undefined)
  const lanes = laneOfEachKey(batch)
  let next = 0

  async function work(): Promise<void> {
    for (let lane = lanes[next++]; lane !== undefined; lane = lanes[next++]) {
      for (const i of lane) {
        if (signal.aborted) return
        const sent = send(batch[i] as Message)
        const result = sent instanceof Promise ? await sent : sent
        results[i] = result
        if (result.kind !== 'stored') break
      }
    }
  }

  const workers: Promise<void>[] = []
  while (workers.length < inFlightMax && next < lanes.length) workers.push(work())
  await Promise.all(workers)
  if (!results.includes(undefined)) return results as PublishResult[]
  const untried: PublishResult = {
    kind: 'unknown',
    error: signal.aborted ? signal.reason : new HoldfastError('MESSAGE_NOT_SENT', undefined),
  }
  return results.map((result) => result ?? untried)
}

/** Returns the indexes of each key's messages, in order and across topics. Each message without a key has its own lane. */
function laneOfEachKey(batch: readonly Message[]): number[][] {
  const lanes: number[][] = []
  const byKey = new Map<string, number[]>()
  batch.forEach(({ key }, i) => {
    const lane = key === null ? undefined : byKey.get(key)
    if (lane !== undefined) {
      lane.push(i)
      return
    }
    const fresh = [i]
    lanes.push(fresh)
    if (key !== null) byKey.set(key, fresh)
  })
  return lanes
}
