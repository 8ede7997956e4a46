/**
 * Creates the error with which a step is rejected if its service is overloaded (see bulkhead.ts). The step is
 * retried as usual, but the error is logged only at debug level, because a backlog is not a failure.
 */
import { consoleLog, withExpectedAsDebug } from '../core/diagnostics/log.ts'
import { notCalled } from '../participant/unanswered.ts'

const expected = new WeakSet<object>()

export function turnedAway(subject: string, service: string): Error {
  const error = notCalled(subject, `the step waits behind a backlog at the service "${service}"`)
  expected.add(error)
  return error
}

export const serveLog = withExpectedAsDebug(consoleLog, (error) => expected.has(Object(error)))
