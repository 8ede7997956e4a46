/**
 * Statements that are sent in the same round trip as a query: BEGIN, settings and queued writes before the
 * query, COMMIT after it.
 */
export interface PipelinedControl {
  readonly before: string | undefined
  /** The SET LOCAL statements that follow `before`. */
  readonly settings?: readonly string[] | undefined
  /** The statements that run directly before the query, such as queued writes. */
  readonly ahead?: readonly PipelinedWrite[] | undefined
  /**
   * If true, the reply is an array with the results of `ahead` and of the query. Otherwise it is only the
   * query's result.
   */
  readonly returnsAll?: boolean
  readonly after: string | undefined
}

export interface PipelinedWrite {
  readonly name?: string | undefined
  readonly text: string
  readonly values: readonly unknown[]
}

/** Lets interceptors see the statements that are sent with a query: `query[PIPELINED_CONTROL]`. */
export const PIPELINED_CONTROL: unique symbol = Symbol.for('holdfast.pipelinedControl')
