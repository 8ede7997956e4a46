/** Statements that are sent in the same round trip as a query: BEGIN or settings before the query, COMMIT after it. */
export interface PipelinedControl {
  readonly before: string | undefined
  /** The SET LOCAL statements that follow `before`. */
  readonly settings?: readonly string[] | undefined
  readonly after: string | undefined
}

/** Lets interceptors see a BEGIN or COMMIT that is sent with a query: `query[PIPELINED_CONTROL]`. */
export const PIPELINED_CONTROL: unique symbol = Symbol.for('holdfast.pipelinedControl')
