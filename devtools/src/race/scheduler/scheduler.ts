/**
 * Runs the tasks of a race in one chosen interleaving, called a schedule.
 *
 * Normally, timing decides the order in which concurrent statements reach the database. To control that
 * order, the driver is patched (`intercept-pg.ts`). A query is not sent, but queued on its task as an
 * operation (`Op`). The scheduler sends one operation at a time and decides when the task sees the reply.
 *
 *     task                 patched driver          scheduler                    database
 *      |-- query(sql) ---------->|                     |                            |
 *      |                         |-- task.enqueue(op)->|                            |
 *      :                         |                     | choose() picks this task   |
 *      : awaits the result       |<---- op.send() -----|                            |
 *      :                         |-- sql ------------------------------------------>|
 *      :                         |                     |-- is it blocked? --------->|
 *      :                         |                     | if so, other tasks run     |
 *      :                         |<---------------------------------------- reply --|
 *      :                         |---- op.answer ----->|                            |
 *      |<------------------------------ op.resolve() --|                            |
 *      | runs until its next query or its end          | waits for the task,        |
 *      |                         |                     | rechecks blocked tasks,    |
 *      |                         |                     | and chooses again          |
 *
 * Timers, pool checkouts and `yieldPoint` are operations too. Between two choices, each task is:
 * - ready: it has not started, or it has an operation that can be sent. Only ready tasks can be chosen.
 * - blocked: its statement waits for another task's lock (`lock-wait-detection.ts`), or it waits for a
 *   pooled connection or a long timer.
 * - idle: it has no operation and awaits something else, such as a promise of another task.
 * - ended: its function has returned or thrown.
 *
 * Two invariants make a list of task indexes enough to replay a schedule:
 * 1. Replies are delivered to one task at a time, in a fixed order.
 * 2. Before each choice, every sent statement has either been delivered or is known to be blocked.
 *
 * To see why the second invariant is needed, suppose that Bob waits for Alice's lock and Alice commits. If
 * the scheduler chose again immediately, Bob would be ready in some runs and not in others, depending on how
 * fast his reply arrives.
 *
 * If no task is ready, the scheduler fires the earliest timer. If there is no timer, it waits for the idle
 * tasks. If no idle task continues, it records a deadlock and fails the statement that was blocked last.
 */

import { HoldfastError, isHoldfastError } from 'holdfast/internal'
import { callSiteText } from './call-site.ts'
import { deadlockError, type LockWaitDetector } from './lock-wait-detector.ts'
import { eventLoopTurn, realNow } from './real-time.ts'
import { type Choose, type Run, recordAndSettle, type WaitEdge } from './run-record.ts'
import { type DriverClient, type Op, outsideTask, type Step, stepOf, Task } from './task.ts'
import { catchUncaughtErrors } from './uncaught-errors.ts'
import { setRunningTask } from './watchdog.ts'

interface SchedulePlan {
  readonly names: readonly string[]
  readonly bodies: readonly (() => unknown)[]
  readonly random: (index: number) => () => number
  /** Returns the tasks' current time in milliseconds since 1970, excluding simulated sleeps. */
  readonly nowMs: () => number
  readonly waits: LockWaitDetector
  /** How long to wait, in real time, for a task's next step before the run fails. */
  readonly stallTimeoutMs: number
  /** How far each statement advances its task's `performance.now()`. Default 1. */
  readonly statementMs?: number
}

/** A timer that is longer than this counts as a timeout. A timeout fires only when no task is ready. */
const PAUSE_MS_MAX = 5_000
/** After this many event loop turns without activity, a task is assumed to wait for another task's code. */
const IDLE_TURNS = 8
/** A schedule is aborted after this many steps, because a task may retry forever. */
const STEPS_MAX = 2_000

/** Once this many timeouts have fired in a schedule, waiting tasks count as deadlocked. */
const TIMEOUTS_MAX = 50

/** How long to wait for the tasks of an aborted schedule to release their connections. */
const ABORT_WAIT_MS = 500

/** Runs one schedule. An instance cannot be reused. */
export class RaceScheduler {
  readonly #plan: SchedulePlan
  readonly #tasks: Task[]
  readonly #waits: LockWaitDetector
  readonly #steps: Step[] = []
  readonly #connections = new Map<DriverClient, number>()
  #deadlock: WaitEdge[] | undefined
  #timeoutsFired = 0
  /** The task whose JavaScript is running or ran last. */
  #running: Task | undefined
  readonly #choices: number[] = []
  readonly #started = new Set<Task>()

  constructor(plan: SchedulePlan) {
    this.#plan = plan
    this.#waits = plan.waits
    this.#tasks = plan.bodies.map(
      (_, index) => new Task(plan.names[index] as string, index, plan.random(index), plan.nowMs()),
    )
  }

  async run(choose: Choose): Promise<Run> {
    const choices = this.#choices
    const ready: number[][] = []
    const transitions: { op: Op | undefined; affectedOthers: boolean }[] = []
    const started = this.#started
    const restoreListeners = catchUncaughtErrors(() => this.#running)
    try {
      for (;;) {
        this.#checkStepLimit()
        const readyTasks = this.#tasks.filter(
          (task) => !started.has(task) || this.#nextOp(task) !== undefined,
        )
        const unended = this.#tasks.filter((task) => task.ended === undefined || readyTasks.includes(task))
        if (unended.length === 0) break
        const indices = readyTasks.map(indexOf)
        const index =
          readyTasks.length === 0
            ? undefined
            : choose(indices, choices.at(-1), choices.length, unended.map(indexOf))
        if (index === undefined) {
          for (const last of transitions.slice(-1)) last.affectedOthers = true
          if ((await this.#fireTimeout()) || (await this.#waitForIdleTasks())) continue
          await this.#breakDeadlock()
          continue
        }
        choices.push(index)
        ready.push(indices)
        const task = this.#tasks[index] as Task
        let op: Op | undefined
        if (started.has(task)) {
          op = this.#nextOp(task) as Op
          await this.#send(task, op)
        } else {
          started.add(task)
          this.#begin(task)
          await this.#runUntilWaiting(task)
          // Starting a task and sending its first statement count as one step, because the code before that statement
          // normally cannot affect other tasks. If the task first reaches a `yieldPoint`, it has already used shared
          // state, so stop there and give the other tasks a chance to run.
          const first = this.#nextOp(task)
          if (first !== undefined && first.kind !== 'yield') {
            op = first
            await this.#send(task, op)
          }
        }
        transitions.push({ op, affectedOthers: await this.#resumeUnblocked() })
      }
      return this.#describeRun(ready, transitions)
    } catch (error) {
      await this.#abort()
      throw error
    } finally {
      restoreListeners()
      for (const task of this.#tasks) task.closed = true
    }
  }

  #checkStepLimit(): void {
    if (this.#steps.length > STEPS_MAX) {
      throw new HoldfastError('RACE_UNCONTROLLED_AWAIT', {
        reason: `the schedule did not end after ${STEPS_MAX} steps: check whether a task retries forever`,
      })
    }
  }

  #describeRun(ready: Run['ready'], transitions: Run['transitions']): Run {
    return {
      choices: this.#choices,
      ready,
      transitions,
      steps: this.#steps,
      results: this.#tasks.map(
        (task) => task.escaped ?? (task.ended as { value: unknown } | { error: unknown }),
      ),
      deadlock: this.#deadlock,
      endMs: Math.max(...this.#tasks.map(({ clockMs }) => clockMs)),
      hasReadDate: this.#tasks.some(({ hasReadDate }) => hasReadDate),
      refusals: this.#tasks.map(({ refusal }) => refusal),
      leftOpen: this.#tasks.map(({ leftOpen }) => leftOpen),
      leftStates: this.#tasks.map(({ leftStates }) => leftStates),
      outside: this.#tasks.map(({ outside }) => [...outside]),
    }
  }

  /** Rejects all operations of a failed schedule, so that the tasks end and release their connections. */
  async #abort(): Promise<void> {
    const sent = this.#tasks.flatMap((task) => task.sent)
    await this.#waits.cancel(sent.filter(({ answer }) => answer === undefined))
    for (const task of this.#tasks) {
      task.closed = true
      for (const op of [...task.pending.splice(0), ...task.sent.splice(0)]) {
        op.reject(new Error('the schedule was aborted'))
      }
    }
    const began = realNow()
    while (this.#tasks.some((task) => task.ended === undefined) && realNow() - began < ABORT_WAIT_MS)
      await eventLoopTurn()
  }

  #begin(task: Task): void {
    this.#setRunning(task)
    task.run(this.#plan.bodies[task.index] as () => unknown)
  }

  #setRunning(task: Task): void {
    this.#running = task
    setRunningTask(task.index)
  }

  /**
   * Returns the task's next operation, or undefined if the task is not ready. Timers come after all other
   * operations. Long timers and intervals are left to `#fireTimeout`.
   */
  #nextOp(task: Task): Op | undefined {
    const others = task.pending.filter((op) => op.kind !== 'timer')
    const op = others.find((candidate) => candidate.enabled() && !this.#clientBusy(task, candidate))
    if (op !== undefined || others.length > 0 || task.sent.length > 0) return op
    const timer = earliest(task)
    // Intervals and the timers of an ended task usually belong to a library's background work. Such timers do
    // not make the task ready.
    if (timer?.again === true || task.ended !== undefined) return undefined
    return timer !== undefined && (timer.dueMs ?? 0) - task.virtualMs <= PAUSE_MS_MAX ? timer : undefined
  }

  /** True if `op` must wait, because its connection is still running another statement of the task. */
  #clientBusy(task: Task, op: Op): boolean {
    return op.client !== undefined && task.sent.some((sent) => sent.client === op.client)
  }

  async #send(task: Task, op: Op): Promise<void> {
    task.pending.splice(task.pending.indexOf(op), 1)
    const step = stepOf(op, this.#steps.length + 1, task.name, this.#connectionOf(op))
    op.step = step
    this.#steps.push(step)
    task.sent.push(op)
    const sentAt = realNow()
    this.#waits.sent(task, op)
    op.settled = outsideTask(() => op.send(step)).then(
      (value) => {
        op.answer = { value }
      },
      async (error: unknown) => {
        await this.#waits.failed(op)
        op.answer = { error }
      },
    )
    const blockers = await this.#waits.untilAnsweredOrBlocked(op, sentAt)
    if (blockers === undefined) await this.#deliver(task, op)
    else step.waitedFor = blockers
  }

  #connectionOf({ client }: Op): number | undefined {
    if (client === undefined) return undefined
    const known = this.#connections.get(client) ?? this.#connections.size + 1
    this.#connections.set(client, known)
    return known
  }

  /** Delivers the reply to the task, and lets the task run until it requests an operation, waits or ends. */
  async #deliver(task: Task, op: Op): Promise<void> {
    const { answer, step } = op
    if (answer === undefined || step === undefined) return
    this.#setRunning(task)
    this.#waits.answered(op)
    task.sent.splice(task.sent.indexOf(op), 1)
    task.virtualMs += op.kind === 'statement' ? (this.#plan.statementMs ?? 1) : 0
    task.clockMs = Math.max(task.clockMs, this.#plan.nowMs() + task.pausedMs)
    recordAndSettle(task, op, step, answer)
    await this.#runUntilWaiting(task)
  }

  /**
   * Resumes the tasks whose lock waits have ended. Repeats until all remaining statements are blocked.
   * Returns true if it resumed a task.
   */
  async #resumeUnblocked(): Promise<boolean> {
    let woke = false
    for (let again = true; again;) {
      again = false
      for (const task of this.#tasks) {
        for (const op of [...task.sent]) {
          const blockers = await this.#waits.untilAnsweredOrBlocked(op, 0)
          if (blockers !== undefined) continue
          ;(op.step as Step).wokenAfter = this.#steps.length
          await this.#deliver(task, op)
          again = true
          woke = true
        }
      }
    }
    // Another task's code may have resumed an idle task. Give that task time to run.
    for (const task of this.#tasks) if (this.#isIdle(task)) await eventLoopTurn()
    return (await this.#resumeRemote()) || woke
  }

  /**
   * Waits for idle tasks in other processes, because the last step may have released a lock that they need, for
   * example in Redis. Returns true if there are any such tasks.
   */
  async #resumeRemote(): Promise<boolean> {
    const waiting = this.#tasks.filter(
      (task) => this.#isIdle(task) && [...task.exchanges].some(({ changed }) => changed),
    )
    for (const task of waiting) await this.#runUntilWaiting(task)
    return waiting.length > 0
  }

  #isIdle(task: Task): boolean {
    return task.ended === undefined && task.pending.length === 0 && task.sent.length === 0
  }

  async #runUntilWaiting(task: Task): Promise<void> {
    const began = realNow()
    await eventLoopTurn()
    for (let turns = 0; ; turns += 1) {
      const callSite = task.uncontrolledCall()
      if (callSite !== undefined) throw uncontrolled(task, callSite)
      const moving = [...task.exchanges].find((exchange) => exchange.isInTransit())
      const busy = task.driverWork > 0 || task.workInFlight() !== undefined || moving !== undefined
      // A timer does not prove that the task is waiting. It may be a timeout for code that is still running.
      const hasAsked = task.sent.length > 0 || task.pending.some((op) => op.kind !== 'timer')
      if (!busy && (task.ended !== undefined || hasAsked)) return
      if (busy) turns = 0
      if (turns > IDLE_TURNS) return
      if (realNow() - began > this.#plan.stallTimeoutMs) {
        const work = task.workInFlight()?.began ?? moving?.began
        throw uncontrolled(task, work ?? new Error('the driver did not respond'))
      }
      if (moving?.changed !== undefined) await moving.changed()
      await eventLoopTurn()
    }
  }

  /** Fires the earliest timer of any task. Called when no task is ready. Returns false if no timer fired. */
  async #fireTimeout(): Promise<boolean> {
    if (this.#timeoutsFired >= TIMEOUTS_MAX) return false
    this.#timeoutsFired += 1
    const timers = this.#tasks.flatMap((task) => {
      const timer = earliest(task)
      return timer === undefined ? [] : [{ task, timer, inMs: (timer.dueMs ?? 0) - task.virtualMs }]
    })
    const [next] = timers.sort((a, b) => a.inMs - b.inMs)
    if (next === undefined) return false
    await this.#send(next.task, next.timer)
    await this.#resumeUnblocked()
    return true
  }

  /**
   * Waits up to `stallTimeoutMs` for an idle task to continue, and returns true if one does. The task may
   * hold a lock while it awaits something that we cannot observe, such as a message from a thread.
   *
   * @throws RACE_UNCONTROLLED_AWAIT if an idle task uses a real timer, which a schedule cannot control
   */
  async #waitForIdleTasks(): Promise<boolean> {
    const idle = [...this.#started].filter((task) => this.#isIdle(task))
    for (const task of idle) if (task.realTimer !== undefined) throw uncontrolled(task, task.realTimer)
    const began = realNow()
    while (idle.every((task) => this.#isIdle(task))) {
      if (idle.length === 0 || realNow() - began > this.#plan.stallTimeoutMs) return false
      await eventLoopTurn()
    }
    for (const task of idle) if (!this.#isIdle(task)) await this.#runUntilWaiting(task)
    return true
  }

  /**
   * Records a deadlock and fails the statement that was blocked last. The statement gets the server's
   * deadlock error immediately, instead of after `deadlock_timeout`.
   */
  async #breakDeadlock(): Promise<void> {
    const blocked = this.#tasks.flatMap((task) => task.sent.map((op) => ({ task, op })))
    const stuck = [...this.#started].filter((task) => task.ended === undefined)
    if (blocked.length === 0) {
      const waiting = stuck.flatMap((task) =>
        task.pending.map((op) => ({
          task: task.name,
          waitsFor: stuck.filter((t) => t !== task).map((t) => t.name),
          statement: op.text,
        })),
      )
      const names = stuck.map((task) => task.name).join(', ')
      if (waiting.length === 0) {
        for (const task of stuck)
          if (task.eventSource !== undefined) throw uncontrolled(task, task.eventSource)
        throw new HoldfastError('RACE_UNCONTROLLED_AWAIT', {
          reason: `task ${names} awaits a promise that no task or statement will resolve`,
        })
      }
      this.#deadlock ??= waiting
      for (const task of stuck) {
        for (const op of task.pending.splice(0))
          op.reject(deadlockError('the pool is exhausted: the tasks hold all connections and wait for more'))
        await this.#runUntilWaiting(task)
      }
      return
    }
    const edges = blocked.map(({ task, op }) => ({
      task: task.name,
      waitsFor: op.step?.waitedFor ?? [],
      statement: op.text,
    }))
    // An idle task can be part of the deadlock, for example if a blocked task holds an in-process mutex.
    const inMemory = stuck
      .filter((task) => this.#isIdle(task))
      .map((task) => ({
        task: task.name,
        waitsFor: edges.map((edge) => edge.task),
        statement: 'no statement: the task awaits something in memory or outside the control of the search',
      }))
    this.#deadlock ??= [...edges, ...inMemory]
    const victim = blocked.sort((a, b) => (b.op.step?.number ?? 0) - (a.op.step?.number ?? 0))[0]
    if (victim === undefined) return
    await this.#waits.breakDeadlock(victim.op)
    await this.#deliver(victim.task, victim.op)
    await this.#resumeUnblocked()
  }
}

function indexOf({ index }: Task): number {
  return index
}

function earliest(task: Task): Op | undefined {
  return task.pending.filter((op) => op.kind === 'timer').sort((a, b) => (a.dueMs ?? 0) - (b.dueMs ?? 0))[0]
}

function uncontrolled(task: Task, began: Error): Error {
  // A HoldfastError is more specific than the generic message below.
  if (isHoldfastError(began)) return began
  return new HoldfastError(
    'RACE_UNCONTROLLED_AWAIT',
    {
      reason:
        `task ${task.name} waits for something that the search does not control (${began.message}${callSiteText(began)}): ` +
        'move the call out of the task, or replace it with a stub',
    },
    { cause: began },
  )
}
