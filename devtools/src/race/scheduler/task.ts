import { AsyncLocalStorage } from 'node:async_hooks'
import { type PipelinedControl, toInspectable } from 'holdfast/internal'
import { hasKind } from '../../sql/analyze.ts'

/** Identifies the task that is running. It is set when a task starts and restored in driver callbacks. */
export const currentTask = new AsyncLocalStorage<Task>()

/** Runs `use` outside any task, so that the driver's internal calls do not become steps. */
export function outsideTask<T>(use: () => T): T {
  return currentTask.exit(use)
}

/** The part of pg's Client that the explorer uses beyond queries. */
export interface DriverClient {
  readonly database?: string
  readonly port?: number
  readonly processID?: number | null
  /** False while a query is in flight. The fields from here on are `pg` internals and may be missing. */
  readonly readyForQuery?: boolean
  readonly _ending?: boolean
  readonly _ended?: boolean
  readonly connection?: {
    prependListener(event: 'readyForQuery', listener: (message: { status: string }) => void): unknown
  }
  /** Returns 'I' outside a transaction. Older versions of `pg` do not have this method. */
  getTransactionStatus?(): string | null
}

export type StepKind = 'start' | 'statement' | 'checkout' | 'timer' | 'yield'

/** One entry of a call stack. */
export interface Frame {
  readonly file: string
  /** 0 if the runtime does not know the line. */
  readonly line: number
  readonly column: number
  /** False if the file belongs to a dependency. */
  readonly isOwn: boolean
  /** The function, as the runtime names it. */
  readonly name?: string | undefined
  /**
   * True if this entry is not a real call, but points to the definition of the application class `name`. It is added
   * when that class runs a method that it inherits from a library.
   */
  readonly isClass?: boolean
}

/** Session state, such as a lock or a setting, that a task left on a pooled connection. */
export interface LeftState {
  /** For example `an advisory lock`. */
  readonly state: string
  /** The number of the step that created the state. */
  readonly step: number
  /**
   * True if leaving this state behind is a bug. False if it may be deliberate, like a setting that each request sets.
   */
  readonly isFault: boolean
}

/** An operation that a task has requested. The scheduler decides when it runs. */
export interface Op {
  readonly kind: StepKind
  readonly text: string
  readonly values: readonly unknown[]
  readonly client?: DriverClient
  /** True if this task opened the connection or took it from a pool. */
  readonly own?: boolean
  /** Commands that are sent in the same round trip, such as BEGIN. */
  readonly with?: PipelinedControl
  readonly callStack?: Step['callStack']
  /** True for a cursor, which can keep reading after its step. */
  readonly lazy?: boolean
  /** The virtual time at which a timer is due. */
  readonly dueMs?: number
  /** True for `setInterval`. Intervals are usually housekeeping, so they fire only when no task is ready. */
  readonly again?: boolean
  /** False while the operation cannot proceed, such as a checkout from an exhausted pool. */
  enabled(): boolean
  /** Performs the operation. The promise settles when the reply arrives. */
  send(step: Step): Promise<unknown>
  resolve(value: unknown): void
  reject(error: unknown): void
  /** The reply, which is kept here until the scheduler delivers it to the task. */
  answer?: { readonly value: unknown } | { readonly error: unknown }
  /** Set when the operation is sent. Resolves once `answer` is set. */
  settled?: Promise<void>
  /** The entry in the trace. Set when the operation is sent. */
  step?: Step
}

/** One line of the trace. */
export interface Step {
  readonly number: number
  readonly task: string
  readonly kind: StepKind
  readonly text: string
  readonly values: readonly unknown[]
  /** Commands that were sent in the same round trip, such as BEGIN. */
  readonly with?: PipelinedControl
  /** Returns the code that sent the statement, innermost first. Set only while a finding is replayed. */
  readonly callStack?: (() => readonly Frame[]) | undefined
  /** The connection, numbered in the order of first use. */
  readonly connection?: number
  /**
   * True for a write outside a transaction and for its implicit COMMIT. They are two steps, because another
   * task may act between them.
   */
  autocommit?: boolean
  /** The statement's result. Undefined if the statement failed or has not finished. */
  result?:
    | {
        readonly command?: string
        readonly rowCount?: number | null
        readonly rows?: readonly unknown[]
      }
    | undefined
  error?: string
  /** The tasks that blocked this step, if it waited for a lock. */
  waitedFor?: readonly string[]
  /** The number of the step after which the wait ended. */
  wokenAfter?: number
}

/** The fields of a step that show which rows it accesses. */
export type StepStatement = Pick<Step, 'task' | 'text' | 'values' | 'with'>

/** Short local work that finishes by itself. The scheduler waits for it before choosing the next step. */
export interface NodeAsyncWork {
  /** The call site that started the work. */
  readonly began: Error
  /** False while the resource is idle. */
  isInFlight(): boolean
}

interface Exchange {
  readonly began: Error
  isInTransit(): boolean
  /** Resolves when `isInTransit` may have changed. Without it, the scheduler polls. */
  changed?(): Promise<void>
}

/**
 * The state of one task during one schedule. `pending` holds the operations that it has requested, and `sent`
 * holds those whose reply it has not received. `scheduler.ts` describes the states of a task.
 */
export class Task {
  readonly name: string
  readonly index: number
  readonly pending: Op[] = []
  readonly sent: Op[] = []
  /** The number of driver calls in flight that are not steps, such as opening a connection. */
  driverWork = 0
  /** Asynchronous work that the task started in Node, such as file I/O, keyed by async id. */
  readonly asyncWork = new Map<number, NodeAsyncWork>()
  uncontrolled: Error | undefined
  /**
   * Where the task last started a real timer. This happens if code saved `setTimeout` in a variable before
   * the search patched it.
   */
  realTimer: Error | undefined
  /** Where the task last created a long-lived event source, such as a Worker or `fs.watch`. */
  eventSource: Error | undefined
  /** New connections whose destination has not been checked yet. */
  readonly connecting: { readonly began: Error; isHere(): boolean }[] = []
  /** Network requests in flight. The scheduler waits while their data is in transit. */
  readonly exchanges = new Set<Exchange>()
  ended: { readonly value: unknown } | { readonly error: unknown } | undefined
  /** The task's first unhandled rejection or uncaught exception. In production it would crash the process. */
  escaped: { readonly error: unknown } | undefined
  /**
   * The last error with which the database has rejected a valid statement, such as a unique violation or a
   * serialization failure (see `isDatabaseRefusal`). It is set even if the task caught the error. A later
   * successful write clears it.
   */
  refusal: unknown
  /** Like `refusal`, but for any error of the database, including a deadlock. */
  databaseError: unknown
  /** The servers that the task contacted outside the scheduler's control. */
  readonly outside = new Set<string>()
  /** Set if the task released a connection inside an open ('T') or failed ('E') transaction. */
  leftOpen: 'T' | 'E' | undefined
  readonly leftStates: LeftState[] = []
  virtualMs = 0
  /** The total time that the task has slept. Its sleeps are simulated and take no real time. */
  pausedMs = 0
  /** The task's current time: the database time at its last reply, plus `pausedMs`. */
  clockMs: number
  hasReadDate = false
  random: () => number
  /** True once the schedule has ended or was aborted. New operations are then rejected. */
  closed = false
  #refused = 0

  constructor(name: string, index: number, random: () => number, clockMs: number) {
    this.name = name
    this.index = index
    this.random = random
    this.clockMs = clockMs
  }

  clearErrors(): void {
    this.refusal = undefined
    this.databaseError = undefined
  }

  /** Returns the task's `Date.now()`. */
  readDate(): number {
    this.hasReadDate = true
    return Math.floor(this.clockMs)
  }

  /** Simulates a sleep by advancing the task's clocks. */
  pause(ms: number): void {
    this.virtualMs += ms
    this.pausedMs += ms
    this.clockMs += ms
  }

  /** Queues an operation for the scheduler. Resolves when the scheduler delivers the reply. */
  enqueue(op: Omit<Op, 'resolve' | 'reject'>): Promise<unknown> {
    return new Promise((resolve, reject) => {
      if (this.closed) {
        this.#handleAfterClose(op, resolve, reject)
        return
      }
      this.pending.push({ ...op, resolve, reject })
    })
  }

  /**
   * Rejects an operation that arrives after the schedule has ended, with two exceptions:
   * - A ROLLBACK is still sent, so that the connection is clean when it returns to its pool.
   * - From the 100th operation on, the promise never settles. This stops an endless retry loop.
   */
  #handleAfterClose(
    op: Omit<Op, 'resolve' | 'reject'>,
    resolve: (value: unknown) => void,
    reject: (error: unknown) => void,
  ): void {
    this.#refused += 1
    if (hasKind({ text: op.text }, 'rollback', 'rollback to'))
      op.send(stepOf(op, 0, this.name)).then(resolve, reject)
    else if (this.#refused < 100) reject(new Error('the schedule was aborted'))
  }

  /** If the task started an uncontrolled operation, such as an external connection, returns its call site. */
  uncontrolledCall(): Error | undefined {
    for (const { began, isHere } of this.connecting.splice(0)) if (!isHere()) this.uncontrolled ??= began
    return this.uncontrolled
  }

  workInFlight(): NodeAsyncWork | undefined {
    for (const work of this.asyncWork.values()) if (work.isInFlight()) return work
    return undefined
  }

  run(body: () => unknown): void {
    currentTask.run(this, () => {
      Promise.resolve()
        .then(body)
        .then(
          (value) => {
            this.ended = { value }
          },
          (error: unknown) => {
            this.ended = { error: toInspectable(error) }
          },
        )
    })
  }
}

/** Creates the trace entry for an operation that is about to be sent. */
export function stepOf(
  op: Omit<Op, 'resolve' | 'reject'>,
  number: number,
  task: string,
  connection?: number,
): Step {
  return {
    number,
    task,
    kind: op.kind,
    text: op.text,
    values: op.values,
    ...(op.with && { with: op.with }),
    ...(op.callStack && { callStack: op.callStack }),
    ...(connection !== undefined && { connection }),
  }
}
