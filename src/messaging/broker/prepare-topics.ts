import { errorText } from '../../core/errors/error-text.ts'
import { isHoldfastError, isPermanent } from '../../core/errors/errors.ts'
import { orAbort } from '../../core/time/abort.ts'
import { isName } from '../../core/validation/arguments.ts'
import type { Message, PublishResult } from './broker.ts'
import { refused } from './refused.ts'

export type PreparedTopic<T> = { readonly value: T } | { readonly failure: PublishResult }

/**
 * Calls `prepare` once for each topic of a batch. A failure affects only the messages of that topic.
 * @throws the first error if the whole broker seems to be unavailable
 */
export async function prepareTopics<T>(
  broker: string,
  batch: readonly Message[],
  prepare: (topic: string) => Promise<T>,
  signal: AbortSignal,
): Promise<ReadonlyMap<string, PreparedTopic<T>>> {
  const topics = [...new Set(batch.map((m) => m.topic))].filter((topic) => isName('topic', topic) === true)
  const results = await orAbort(Promise.allSettled(topics.map(prepare)), signal)
  const outages = results.filter((result) => result.status === 'rejected' && isOutage(result.reason))
  if (topics.length > 0 && outages.length === topics.length)
    throw (outages[0] as PromiseRejectedResult).reason
  return new Map(
    topics.map((topic, i): [string, PreparedTopic<T>] => {
      const result = results[i] as PromiseSettledResult<T>
      if (result.status === 'fulfilled') return [topic, { value: result.value }]
      return [topic, { failure: toPublishFailure(broker, result.reason) }]
    }),
  )
}

function isOutage(error: unknown): boolean {
  return !isPermanent(error) && !isHoldfastError(error, 'DESTINATION_UNAVAILABLE')
}

function toPublishFailure(broker: string, error: unknown): PublishResult {
  if (!isPermanent(error)) return { kind: 'unavailable', error }
  return refused(broker, errorText(error), { cause: error })
}
