import { Worker } from 'node:worker_threads'
import { deserializeRaceError, type SerializedRaceError } from '../serialize-error.ts'
import { currentTask, type Op, type Task } from '../task.ts'
import {
  ABORT,
  CONTINUE,
  type FromSqliteThread,
  GO,
  isFileLocked,
  type SqliteThreadStart,
  type ToSqliteThread,
} from './protocol.ts'

type Done = Extract<FromSqliteThread, { kind: 'done' }>

/** The result of a statement that must wait because the file is locked. */
export const BUSY: unique symbol = Symbol('busy')

/** Controls one task's thread, and turns its statements and timers into operations for the scheduler. */
export class TaskWorker {
  /** True if any handle of the task had an open transaction after the task's last statement. */
  inTransaction = false
  /** True if the connection was outside a transaction after the last statement, such as a COMMIT. */
  mayHaveReleasedLock = false
  /** True if the task found the file locked, and no lock has been released since. */
  refused = false
  /** True until the task ends. Some drivers keep a read lock during that time, even without a transaction. */
  running = false
  /** True if the scheduler broke a deadlock by failing this task's statement with SQLITE_BUSY. */
  deadlocked = false
  readonly #worker: Worker
  readonly #signal: Int32Array
  readonly #times: Float64Array
  readonly #ready: Promise<void>
  #task: Task | undefined
  #done: ((done: Done) => void) | undefined
  #end: { resolve(value: unknown): void; reject(error: unknown): void } | undefined
  #reset: (() => void) | undefined
  #failed: Error | undefined
  /** True if a statement has failed since the last call of `reset`. */
  #hadError = false

  constructor(start: Omit<SqliteThreadStart, 'signal' | 'times'>) {
    this.#signal = new Int32Array(new SharedArrayBuffer(4))
    this.#times = new Float64Array(new SharedArrayBuffer(16))
    const workerData: SqliteThreadStart = { ...start, signal: this.#signal, times: this.#times }
    const file = import.meta.url.endsWith('.ts') ? './worker.ts' : './worker.js'
    this.#worker = new Worker(new URL(file, import.meta.url), { workerData })
    this.#ready = new Promise((resolve, reject) => {
      const fail = (error: Error): void => {
        this.#failed = error
        reject(error)
        this.#end?.reject(error)
        if (this.#task !== undefined) this.#task.driverWork = 0
      }
      this.#worker.on('message', (message: FromSqliteThread) => {
        if (message.kind === 'ready') resolve()
        else if (message.kind === 'failed') fail(deserializeRaceError(message.error))
        else this.#onMessage(message)
      })
      this.#worker.on('error', fail)
      this.#worker.on('exit', () => fail(new Error(`the thread of task ${start.task} has ended`)))
    })
    this.#ready.catch(() => {})
  }

  /** Resolves when the thread has loaded the race file. Rejects with the error if loading fails. */
  ready(): Promise<void> {
    return this.#ready
  }

  /** Runs the task in its thread. Its statements and timers are queued on `currentTask`. */
  run(seed: number, shiftsIds: boolean): Promise<unknown> {
    if (this.#failed !== undefined) throw this.#failed
    const task = currentTask.getStore() as Task
    this.#task = task
    this.running = true
    this.refused = false
    this.deadlocked = false
    Atomics.store(this.#signal, 0, 0)
    const ended = new Promise((resolve, reject) => {
      this.#end = { resolve, reject }
    })
    this.#sendMessage(task, { kind: 'run', seed, shiftsIds })
    return ended
  }

  /** Rolls back the transactions that the task left open, and resets failed statements. */
  async reset(): Promise<void> {
    if ((!this.inTransaction && !this.#hadError) || this.#failed !== undefined) return
    this.inTransaction = false
    this.#hadError = false
    await new Promise<void>((resolve) => {
      this.#reset = resolve
      this.#post({ kind: 'reset' })
    })
  }

  async end(): Promise<void> {
    this.#worker.removeAllListeners()
    await this.#worker.terminate()
  }

  #onMessage(message: Exclude<FromSqliteThread, { kind: 'ready' | 'failed' }>): void {
    const task = this.#task
    if (message.kind === 'reset') this.#reset?.()
    if (message.kind === 'done') {
      this.inTransaction = message.holds
      this.#hadError ||= message.error !== undefined
      const busy = message.busy || (message.error !== undefined && isFileLocked(message.error.fields))
      this.mayHaveReleasedLock = !message.open && !busy
      if (busy) this.refused = true
      this.#done?.(message)
    }
    if (task === undefined || message.kind === 'reset' || message.kind === 'done') return
    task.driverWork = 0
    if (message.kind === 'ended' || message.kind === 'threw') this.running = false
    if (message.kind === 'ask') this.#ask(task, message.text, message.values)
    else if (message.kind === 'ended') this.#end?.resolve(message.value)
    else if (message.kind === 'threw') this.#end?.reject(this.#errorOf(message.error))
    else if (message.kind === 'uncontrolled') task.uncontrolled = deserializeRaceError(message.error)
    else {
      task.eventSource = message.eventSource && deserializeRaceError(message.eventSource)
      this.#registerTimers(task, message.timers)
    }
  }

  #errorOf(report: SerializedRaceError): Error {
    const error = deserializeRaceError(report)
    return this.deadlocked && isFileLocked(error) ? Object.assign(error, { deadlock: true }) : error
  }

  #ask(task: Task, text: string, values: readonly unknown[]): void {
    task.pending.splice(0)
    const go = (): Promise<unknown> =>
      new Promise((resolve, reject) => {
        this.#done = (done) => {
          if (done.busy) resolve(BUSY)
          else if (done.error !== undefined) reject(deserializeRaceError(done.error))
          else
            resolve({
              rows: done.rows,
              rowCount: done.rowCount,
              command: /^\w+/.exec(text)?.[0]?.toUpperCase(),
            })
        }
        this.#signalTo(task, GO)
      })
    task
      .enqueue({ kind: 'statement', text, values, enabled: () => true, send: go })
      // Send CONTINUE even if the statement failed. The thread still has the original error and throws it.
      .then(
        () => this.#resume(task),
        () => (task.closed ? this.#signalTo(task, ABORT) : this.#resume(task)),
      )
  }

  #registerTimers(task: Task, timers: Extract<FromSqliteThread, { kind: 'idle' }>['timers']): void {
    // A task may sleep and retry after SQLITE_BUSY. Each retry would fail until a lock is released, so the
    // task's timers are postponed until then.
    const isRefused = (): boolean => this.refused
    const ops = timers.map(
      ({ text, dueMs, again }, at): Op => ({
        kind: 'timer',
        text,
        values: [],
        dueMs,
        get again() {
          return again || isRefused()
        },
        enabled: () => true,
        send: async () => {},
        resolve: () => {
          this.#sendMessage(task, { kind: 'fire', at })
          task.pause(Math.max(0, dueMs - task.virtualMs))
          task.pending.splice(0)
        },
        reject: () => {},
      }),
    )
    task.pending.splice(0, task.pending.length, ...ops)
  }

  #resume(task: Task): void {
    task.driverWork = 1
    this.#signalTo(task, CONTINUE)
  }

  #sendMessage(task: Task, message: ToSqliteThread): void {
    task.driverWork = 1
    this.#times.set([task.virtualMs, task.clockMs])
    this.#post(message)
  }

  #signalTo(task: Task, signal: number): void {
    this.#times.set([task.virtualMs, task.clockMs])
    Atomics.store(this.#signal, 0, signal)
    Atomics.notify(this.#signal, 0)
  }

  #post(message: ToSqliteThread): void {
    this.#worker.postMessage(message)
  }
}
