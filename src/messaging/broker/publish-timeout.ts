import { setMaxListeners } from 'node:events'
import { linkSignals } from '../../core/time/abort.ts'
import type { Clock } from '../../core/time/clock.ts'
import { afterUnthrottled, type Throttled } from './throttle.ts'
import { brokerUnavailable } from './unavailable.ts'

/**
 * Calls `publish` with a signal that is aborted after `timeoutMs`, or when one of `signals` is aborted.
 * Rethrows abort reasons and permanent errors unchanged, and wraps other errors in BROKER_UNAVAILABLE.
 */
export async function publishWithTimeout<T>(
  limits: { readonly label: string; readonly clock: Clock; readonly timeoutMs: number } & Throttled,
  signals: readonly AbortSignal[],
  publish: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const { label, clock, timeoutMs } = limits
  const { signal, abort, unlink } = linkSignals(...signals)
  const alarm = afterUnthrottled(clock, timeoutMs, limits, () =>
    abort(brokerUnavailable(label, new Error(`no reply within ${timeoutMs} ms`))),
  )
  setMaxListeners(0, signal) // one listener for each message in flight
  try {
    return await publish(signal)
  } catch (error) {
    if (signal.aborted && error === signal.reason) throw error
    throw brokerUnavailable(label, error)
  } finally {
    alarm.cancel()
    unlink()
  }
}
