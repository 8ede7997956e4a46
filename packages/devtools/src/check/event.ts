import { type Check, show } from 'holdfast/internal'

/** The placeholder for a missing `process` field. Each operation without a process is a separate session. */
export const NO_PROCESS = 'none'

/**
 * Returns false for Jepsen's special processes `nemesis` (the fault injector) and `log`. Their events appear
 * in the history, but they are not operations of a client.
 */
export function isClient(process: unknown): boolean {
  return typeof process !== 'string' || !/^:?(nemesis|log)$/.test(process)
}

/**
 * One line of a history in Jepsen's format, such as `{"process":0,"type":"invoke","f":"write","value":3}`.
 * `invoke` starts an operation. It ends with `ok` (it happened), `fail` (it did not) or `info` (unknown).
 * `key` selects the object if there are several.
 *
 * The order of the events defines real time. The field `time` does not affect the verdict.
 */
export interface HistoryEvent {
  readonly type: 'invoke' | 'ok' | 'fail' | 'info'
  readonly process: string | number
  readonly f: string
  readonly value?: unknown
  readonly key?: unknown
  readonly time?: number
  /** The result, if it is separate from `value`. For example, `false` if a compare-and-set did not match. */
  readonly result?: unknown
  /** The consumer group of a delivery. */
  readonly group?: string
  /** The line number in the history file, starting at 1. */
  readonly line?: number
}

export function areEvents(events: unknown): Check {
  return (
    (Array.isArray(events) && events.every((event) => typeof event === 'object' && event !== null)) ||
    `events must be an array of events, each { process, type, f, value }, got ${show(events)}`
  )
}
