/** Statements that are sent in the same round trip as a query: BEGIN before the query, COMMIT after it. */
export interface PipelinedControl {
  readonly before: string | undefined
  readonly after: string | undefined
}

/**
 * The key under which a query object exposes its `PipelinedControl`. Code that intercepts a connection's
 * queries would otherwise miss the BEGIN and the COMMIT.
 */
export const PIPELINED_CONTROL: unique symbol = Symbol('holdfast.pipelinedControl')
