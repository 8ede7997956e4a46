/** A step that a bulkhead turns away is part of a backlog. It retries like any step, but is not worth a warning. */
import { consoleLog, withExpectedAsDebug } from '../../core/diagnostics/log.ts'
import { notCalled } from '../../participant/unanswered.ts'

const expected = new WeakSet<object>()

export function turnedAway(subject: string, service: string): Error {
  const error = notCalled(subject, `the step waits behind a backlog at the service "${service}"`)
  expected.add(error)
  return error
}

export const serveLog = withExpectedAsDebug(consoleLog, (error) => expected.has(Object(error)))
