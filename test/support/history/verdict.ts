/** An operation that is part of an anomaly. */
export interface InvolvedOperation {
  /** The name of the operation in messages, such as `operation 12`. */
  readonly name: string
  /** The process or session that ran the operation. */
  readonly session: string
  readonly status: 'ok' | 'fail' | 'info'
  /** A description such as `publish 3`. */
  readonly operations: readonly string[]
  /** The real-time positions of the invocation and the response, if they are known. */
  readonly invokedAt?: number
  readonly completedAt?: number
}

/** A violation of the model, with the operations that show it. */
export interface Anomaly {
  /** The kind of violation, such as `lost` or `wrong-total`. */
  readonly type: string
  readonly explanation: string
  readonly operations: readonly InvolvedOperation[]
}

/**
 * The result of a check. The verdict is `valid` only if the check has proved it. `invalid` comes with at least
 * one anomaly. `unknown` comes with a `reason`: the history does not contain enough information.
 */
export interface Verdict {
  readonly verdict: 'valid' | 'invalid' | 'unknown'
  readonly anomalies: readonly Anomaly[]
  readonly reason?: string
  /** The number of operations in the history. */
  readonly operations: number
}

/** Describes a verdict in one line, followed by one line per anomaly. */
export function describeVerdict({ verdict, operations, reason, anomalies }: Verdict): string {
  const summary = `${verdict}, ${operations} operations${reason === undefined ? '' : ` (${reason})`}`
  return [summary, ...anomalies.map(({ type, explanation }) => `  ${type}: ${explanation}`)].join('\n')
}
