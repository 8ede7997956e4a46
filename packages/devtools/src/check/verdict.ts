/** An operation or transaction that is part of an anomaly. */
export interface InvolvedOperation {
  /** The name of the operation in messages, such as `line 12`. */
  readonly name: string
  /** The process or session that ran the operation. */
  readonly session: string
  readonly status: 'ok' | 'fail' | 'info'
  /** A description such as `write 3`. A transaction has one entry per micro-operation. */
  readonly operations: readonly string[]
  /** The real-time positions of the invocation and the response, if they are known. */
  readonly invokedAt?: number
  readonly completedAt?: number
}

/** One dependency in a cycle. The explanation and the drawing are built from these steps. */
export interface ExplainedStep {
  /** The two transactions, as indices into the anomaly's `operations`. */
  readonly from: number
  readonly to: number
  /**
   * The reason why `from` precedes `to`: a data dependency (`ww`, `wr`, `rw`), session order (`so`), real
   * time (`rt`), or a commit order that the isolation level requires (`co`).
   */
  readonly kind: 'ww' | 'wr' | 'rw' | 'so' | 'rt' | 'co'
  readonly key?: string
  readonly value?: string
  readonly text: string
}

/** A violation of the model, with the operations that show it. */
export interface Anomaly {
  /** The name from the literature if one exists, such as `G-single` or `lost-update`. */
  readonly type: string
  readonly explanation: string
  readonly operations: readonly InvolvedOperation[]
  /** The steps in order, if the anomaly is a cycle. */
  readonly cycle?: readonly ExplainedStep[]
  /** The longest linearizable prefix of the history, if it is known. */
  readonly prefix?: LongestPrefix
}

export interface LongestPrefix {
  /** The prefix ends just before the response to this operation. */
  readonly before: InvolvedOperation
  /** The number of operations on the same key that completed within the prefix. */
  readonly operations: number
}

/**
 * The conclusion of a check. The verdict is `valid` only if the check has proved it. `invalid` comes with at
 * least one anomaly. `unknown` comes with a `reason`: time or memory ran out, or the history does not contain
 * enough information.
 */
export interface Conclusion<A> {
  readonly verdict: 'valid' | 'invalid' | 'unknown'
  readonly anomalies: readonly A[]
  readonly reason?: string
}

/** The complete result of a check. */
export interface Verdict extends Conclusion<Anomaly> {
  readonly model: string
  /** The isolation level. Set for all transactional models except `bank`. */
  readonly level?: string
  /** The number of operations in the history. For transactional models, the number of transactions. */
  readonly operations: number
  /** A hint that may explain the verdict, for example that timestamps contradict the order of the lines. */
  readonly note?: string
  readonly seconds: number
}
