import { isPermanent } from '../../core/errors/errors.ts'
import { type Life, RETRY_BACKOFF } from './background.ts'

interface EveryOptions {
  /** Names the work in log lines. Starts with a verb, as in "delete old idempotency records". */
  readonly name: string
  readonly intervalMs: number
  /** If true, waits one interval before the first call. */
  readonly isDelayed?: boolean
  /** If true, each wait lasts until a multiple of the interval on the wall clock, such as a full minute. */
  readonly isAligned?: boolean
}

/**
 * Calls `work` about every `intervalMs` until `life.stopping` aborts. If `work` returns `'more'`, the next
 * call follows immediately. If it throws, it is retried with back-off. The interval varies randomly by up to
 * 25%, to spread the load of several processes.
 * @throws errors that a retry cannot fix
 */
export async function every(
  life: Life,
  { name, intervalMs, isDelayed = false, isAligned = false }: EveryOptions,
  work: (signal: AbortSignal) => Promise<'more' | unknown>,
): Promise<void> {
  const { clock, stopping } = life
  const activity = life.activity(name, { maxDelayMs: Math.min(intervalMs, RETRY_BACKOFF.maxDelayMs) })
  const pause = (ms: number): Promise<void> => clock.sleep(ms, stopping).catch(() => {})
  const untilAligned = (minMs: number): number => minMs + intervalMs - ((clock.now() + minMs) % intervalMs)
  const interval = (minShare = 0.25): number =>
    isAligned ? untilAligned(intervalMs * minShare) : intervalMs * (0.75 + clock.random() / 2)
  if (isDelayed) await pause(interval(0.75))
  while (!stopping.aborted) {
    try {
      const result = await work(stopping)
      activity.succeeded()
      if (result !== 'more') await pause(interval())
    } catch (error) {
      if (stopping.aborted) break
      if (isPermanent(error)) throw error
      await pause(activity.failed(error))
    }
  }
  activity.ended()
}
