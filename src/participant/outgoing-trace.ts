import { activeTrace, type TraceHeaders } from '../core/context/trace.ts'
import { runningAttempt } from '../primitives/callback/running-attempt.ts'

/**
 * Returns the trace to send to a participant. A process without a tracer, such as `holdfast serve`, passes on
 * the trace in which the running saga was started.
 */
export function outgoingTrace(): TraceHeaders | undefined {
  return activeTrace() ?? runningAttempt.get()?.trace
}
