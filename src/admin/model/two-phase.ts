export interface TwoPhaseView {
  /** Unfinished transactions, oldest first, at most 1,000. */
  readonly transactions: readonly UnfinishedTwoPhase[]
  readonly unreachable: readonly string[]
  /** True if the option `participants` is set. Without that option, only this database is searched. */
  readonly canRecover: boolean
}

export interface UnfinishedTwoPhase {
  readonly id: string
  readonly log: string
  /** Null if no decision is recorded: the transaction is in doubt. */
  readonly decision: 'commit' | 'abort' | null
  readonly participants: readonly string[]
  /** The participants at which the transaction is still prepared and holds locks. */
  readonly preparedAt: readonly string[]
  readonly ageMs: number
  readonly why: string
}
