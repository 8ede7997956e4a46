import { isPermanent } from '../core/errors.ts'
import { type Life, RETRY_BACKOFF } from './background.ts'

export interface EveryOptions {
  /** The name of the work, as a verb: "delete old effects". */
  readonly name: string
  readonly everyMs: number
  /** Waits for one interval before the first time. */
  readonly isDelayed?: boolean
}

/**
 * Calls `work` about every `everyMs` until the part stops, and immediately again while it returns `'more'`. The interval
 * varies by a quarter, so that processes which start together do not stay in step. After a failure it retries sooner.
 * @throws errors that waiting cannot fix
 */
export async function every(
  life: Life,
  { name, everyMs, isDelayed = false }: EveryOptions,
  work: (signal: AbortSignal) => Promise<'more' | unknown>,
): Promise<void> {
  const { clock, stopping } = life
  const activity = life.activity(name, { capMs: Math.min(everyMs, RETRY_BACKOFF.capMs) })
  const pause = (ms: number): Promise<void> => clock.sleep(ms, stopping).catch(() => {})
  const interval = (): number => everyMs * (0.75 + clock.random() / 2)
  if (isDelayed) await pause(interval())
  while (!stopping.aborted) {
    try {
      const result = await work(stopping)
      activity.succeeded()
      if (result !== 'more') await pause(interval())
    } catch (error) {
      if (stopping.aborted) return
      if (isPermanent(error)) throw error
      await pause(activity.failed(error))
    }
  }
}
