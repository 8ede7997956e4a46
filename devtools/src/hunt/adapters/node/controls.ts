/** Lets the search move the clock of this process, and turn on call stacks for its SQL statements. */
import { callStack, traceCallStacks } from '../../../race/scheduler/call-stacks.ts'
import type { Adapter } from './adapter.ts'

/**
 * Lets the search shift the clock and turn on call stacks.
 *
 * @param isInRequest true in the asynchronous context of a request that has no response yet
 */
export function acceptControls(adapter: Adapter, isInRequest = (): boolean => false): void {
  let aheadMs = 0
  let stopTracing: (() => void) | undefined
  const { now } = Date
  Date.now = () => now() + aheadMs
  globalThis.Date = new Proxy(Date, {
    construct: (date, args, target) =>
      Reflect.construct(date, args.length === 0 && aheadMs !== 0 ? [now() + aheadMs] : args, target),
  })
  Date.prototype.constructor = Date
  adapter.note = () => {
    const frames = callStack()?.()
    if (isInRequest()) return { isInRequest: true, ...(frames?.length && { frames }) }
    return frames?.length ? { frames } : undefined
  }
  adapter.handlers.configure = (settings: { aheadMs: number; isTraced: boolean }) => {
    aheadMs = settings.aheadMs
    if (settings.isTraced === (stopTracing !== undefined)) return
    stopTracing?.()
    stopTracing = undefined
    const untilStopped = () =>
      new Promise<void>((resolve) => {
        stopTracing = resolve
      })
    if (settings.isTraced) void traceCallStacks(untilStopped, () => true)
  }
}
