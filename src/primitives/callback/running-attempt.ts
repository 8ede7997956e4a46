import type { TraceHeaders } from '../../core/context/trace.ts'
import { AsyncVariable } from '../../core/diagnostics/async-variable.ts'
import { sharedByCopies } from '../../store/engine/shared-by-copies.ts'

interface RunningAttempt {
  readonly trace: TraceHeaders | undefined
  readonly signal: AbortSignal
  /** The idempotency key. */
  readonly key: string
  readonly state: 'running' | 'succeeded' | 'failed'
  /** Makes the work stuck with this error when the attempt ends, because only new code can help. */
  refuse(error: Error): void
}

/** The running attempt of a job or a step. `work/attempts/single-attempt.ts` sets it. */
export const runningAttempt = sharedByCopies('attempts', () => new AsyncVariable<RunningAttempt>())
