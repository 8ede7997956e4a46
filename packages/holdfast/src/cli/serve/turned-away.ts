/**
 * If a service is overloaded, bulkhead.ts rejects further steps for it. They are retried like any step, but
 * log no warning, because they are merely a backlog.
 */
import { consoleLog, withExpectedAsDebug } from '../../core/diagnostics/log.ts'
import { notCalled } from '../../participant/unanswered.ts'

const expected = new WeakSet<object>()

export function turnedAway(subject: string, service: string): Error {
  const error = notCalled(subject, `the step waits behind a backlog at the service "${service}"`)
  expected.add(error)
  return error
}

export const serveLog = withExpectedAsDebug(consoleLog, (error) => expected.has(Object(error)))
