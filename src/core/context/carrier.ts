import { encodeJson } from '../validation/json.ts'

/** Carries a value, such as a tenant, from the code that publishes a message or starts a work item to its callbacks. */
export interface ContextCarrier<Value = unknown> {
  /**
   * Returns the value to store, as plain JSON of at most 4,096 bytes, or undefined for none. Runs in the
   * caller's async context, before anything is written. The value is stored unencrypted.
   */
  capture(): Value | undefined
  /**
   * Calls `run` in a context with `value`, and returns its result. Runs around each attempt of a handler or
   * step, before its transaction begins, and around the code of a work item. Is not called if no value was stored.
   */
  restore(value: Value, run: () => Promise<unknown>): unknown
}

/** The header that holds the captured value of a message, as JSON. */
export const CONTEXT_HEADER = 'holdfast-context'

const MAX_CONTEXT_BYTES = 4_096

/** @throws PAYLOAD_INVALID if the captured value is not plain JSON or is too large */
export function captureContext(carrier: ContextCarrier | undefined): string | null {
  const value = carrier?.capture()
  return value === undefined ? null : encodeJson('the captured context', value, MAX_CONTEXT_BYTES)
}

/**
 * Calls `run` inside the stored context. Returns the result of `run`, and ignores the result of `restore`.
 */
export function restoreContext<T>(
  carrier: ContextCarrier | undefined,
  stored: string | null | undefined,
  run: () => Promise<T>,
): Promise<T> {
  return carrier === undefined || stored === null || stored === undefined
    ? run()
    : restore(carrier, stored, run)
}

async function restore<T>(carrier: ContextCarrier, stored: string, run: () => Promise<T>): Promise<T> {
  let running: Promise<T> | undefined
  try {
    await carrier.restore(JSON.parse(stored), () => {
      running ??= run()
      running.catch(() => {}) // reported below
      return running
    })
  } catch (error) {
    // The work may have committed, so a later error of `restore` must not replace its outcome.
    if (running === undefined) throw error
  }
  if (running === undefined) throw new Error('context.restore returned without calling run')
  return running
}
