/** The types of the model: saga code, protocol rules, and the state of processes, rows and effects. */

/** The code of a saga as data, so that it can be replayed at any time. */
export type Code =
  | {
      readonly step: string
      /**
       * If set, the code does not wait for the compensation after this step fails with an unknown outcome.
       */
      readonly compensateLater?: true
      /**
       * A resource that the step reserves. The step's compensate releases it even if another step has
       * reserved it.
       */
      readonly resource?: string
    }
  /** A transaction on the journal's own store: the effect commits together with the row. */
  | { readonly transaction: string }
  | { readonly child: string }
  | { readonly pivot: string }
  | { readonly receive: string }
  | { readonly seq: readonly Code[] }
  | { readonly all: readonly Code[] }
  | { readonly race: readonly Code[] }
  | { readonly try: Code; readonly catch: Code }
  /** `s.sleep`: the saga can be parked here. */
  | { readonly sleep: true }
  /** A plain `await`, for example of an asynchronous schema or an import. The journal has no row for it. */
  | { readonly await: true }
  | { readonly throw: true }

/** The rules of the protocol. A test turns off one rule at a time to show that each rule is needed. */
export interface Rules {
  /** A step's row is durable before the step begins. If off, recovery infers which steps may have begun. */
  readonly recordsBegin: boolean
  /**
   * A call with an unknown outcome is always compensated. If off, it is compensated only if the saga fails.
   */
  readonly compensatesUnknown: boolean
  /**
   * An unknown outcome is compensated before the code continues, unless `compensateLater` is set. If off, the
   * compensation runs concurrently with the next calls.
   */
  readonly compensatesFirst: boolean
  /** A row records which branch won or failed first, so that a replay aborts the other branches. */
  readonly recordsBranch: boolean
  /**
   * A runner reloads the sagas that are marked as held but are not in its memory. If this rule is off, the
   * runner loads only sagas that are due.
   */
  readonly sweeps: boolean
  /**
   * All attempts of a transaction on the journal's store insert the same row, so only one attempt can commit.
   * A runner that stops retrying also inserts that row.
   */
  readonly sharesRow: boolean
  /**
   * A step's transaction can also write pending journal rows. These rows count as durable only after the
   * transaction commits. If this rule is off, they count as durable immediately.
   */
  readonly awaitsCarried: boolean
  /**
   * If a step times out and its participant does not check epochs, the runner waits for the step to end. If
   * this rule is off, the runner continues while the step is still running.
   */
  readonly awaitsPlain: boolean
  /** If a branch receives a signal and then loses in `s.race`, the signal can be received again. */
  readonly returnsSignals: boolean
}

/** How often each fault can happen. */
export interface Faults {
  crash: number
  /** A process stops for longer than its lease and then continues. */
  pause: number
  /** The reply of a step or of the journal is lost. */
  lost: number
  /** An attempt times out while its request is still in flight. */
  late: number
  /** The database answers, but rejects writes for a while. */
  readOnly: number
  cancel: number
  /**
   * The reply to the commit that starts the saga is lost, and the database is available again before the
   * lease expires.
   */
  startLost: number
  /** An operator retries a stuck saga. */
  retry: number
}

export interface Scenario {
  readonly code: Code
  /** The code of process 1, if a deploy has changed it. */
  readonly deployed?: Code
  /** Steps that can be refused. */
  readonly refuses?: readonly string[]
  /** Signals that are sent before the saga begins. */
  readonly signals?: readonly string[]
  /**
   * If true, participants only deduplicate by key: they neither check epochs nor remember compensations.
   * Calls are assumed to be shorter than a lease.
   */
  readonly plain?: boolean
  /** The saga is started in a transaction of the caller, so its row does not name a holder. */
  readonly unheld?: true
  readonly faults: Partial<Faults>
}

export type State = 'running' | 'compensating' | 'completed' | 'failed' | 'stuck'

/** The row of one call. Its compensation has a row at `POSITION!`. */
export interface Row {
  readonly name: string
  /**
   * `begun` means that the call may have taken effect. `retrying` marks a failed attempt if `recordsBegin` is
   * off. `failed` is a permanent failure with an unknown outcome. A `decided` row names the `branch` that won
   * or failed first.
   */
  readonly status:
    | 'begun'
    | 'retrying'
    | 'done'
    | 'refused'
    | 'failed'
    | 'compensated'
    | 'decided'
    | 'sleeping'
    | 'compensating'
  /** Calls are numbered in the order in which they begin. */
  readonly beginOrder: number
  readonly branch?: number
}
export type Rows = Record<string, Row>
export type Change =
  | { readonly position: string; readonly row: Row }
  | { readonly state: State; readonly heldEpoch: number; readonly due: boolean }

/** The saga in the memory of a process. */
export interface Run {
  readonly epoch: number
  /** Rows up to this number existed when the process loaded the saga. */
  readonly loaded: number
  /** Rows up to this number existed when the saga's runner crashed. Used only if `recordsBegin` is off. */
  readonly crashedAt: number
  rows: Rows
  state: State
  cancel: boolean
  /** Changes that are not durable yet. */
  unsent: Change[]
  /** The steps that this run has begun. `unanswered` lists the steps with an attempt that got no reply. */
  begun: string[]
  unanswered: string[]
  gaveUp: string[]
  /** Positions of timers that fired, and of plain awaits that ended. */
  woke: string[]
  leaving: boolean
}

/** An attempt in flight. */
export interface Attempt {
  readonly position: string
  readonly name: string
  readonly compensate: boolean
  readonly isTransaction: boolean
  /**
   * If true, the attempt only inserts `refused`, to block other attempts or to learn that one has committed.
   */
  readonly closes: boolean
  readonly epoch: number
  /** The process that waits for the reply, or -1 if none does. */
  process: number
  /** Pending changes that commit together with the attempt's own row. */
  readonly carries: Change[]
}

export interface World {
  saga: {
    state: State
    /** The lease epoch of the process that has the saga in memory, or 0 if no process has it. */
    heldEpoch: number
    due: boolean
    cancel: boolean
    crashedAt: number
    rows: Rows
  } | null
  lease: { epoch: number; process: number }
  up: boolean[]
  runs: (Run | null)[]
  attempts: Attempt[]
  effects: Record<string, Effect>
  /** Resources that are reserved for the saga. */
  reserved: Record<string, boolean>
  children: Record<string, 'running' | 'completed' | 'cancelled'>
  faultsLeft: Faults
}

/** The state of one call at its participant. Only the checks read the last three fields. */
export interface Effect {
  done: number
  undone: number
  newestEpoch: number
  /** The call was compensated or refused, so it can never take effect any more. */
  isClosed: boolean
  compensationBegan: boolean
  beganAgain: boolean
  beganEarly: boolean
}
