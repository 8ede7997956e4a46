import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import type { ChannelCalls } from '../core/diagnostics/channel-calls.ts'
import { systemClock } from '../core/time/clock.ts'

type OnEnd = (seconds: number) => void

/** An observer runs when a traced call starts. It returns a function that runs when the call ends. */
export type Observers = {
  readonly [Name in keyof ChannelCalls]?: (call: ChannelCalls[Name]) => OnEnd | undefined
}

/** Subscribes to tracing channels, ignoring calls already in flight. Returns a function that unsubscribes. */
export function observe(observers: Observers, onError: (error: unknown) => void): () => void {
  const stops = Object.entries(observers).flatMap(([name, observer]) => {
    const running = new WeakMap<object, { readonly onEnd: OnEnd; readonly startMs: number }>()
    const start = (call: object): void => {
      const onEnd = observer(call as never)
      if (onEnd !== undefined) running.set(call, { onEnd, startMs: systemClock.monotonic() })
    }
    const end = (call: object): void => {
      const found = running.get(call)
      found?.onEnd((systemClock.monotonic() - found.startMs) / 1_000)
    }
    return [
      subscribeSafely(`tracing:${name}:start`, start, onError),
      subscribeSafely(`tracing:${name}:asyncEnd`, end, onError),
    ]
  })
  return () => {
    for (const stop of stops) stop()
  }
}

/**
 * Subscribes to a channel, and returns a function that unsubscribes. Errors of `listener` go to `onError`,
 * because Node would treat them as uncaught exceptions.
 */
export function subscribeSafely<Event>(
  name: string,
  listener: (event: Event) => void,
  onError: (error: unknown) => void,
): () => void {
  const guarded = (event: unknown): void => {
    try {
      listener(event as Event)
    } catch (error) {
      onError(error)
    }
  }
  subscribe(name, guarded)
  return () => void unsubscribe(name, guarded)
}
