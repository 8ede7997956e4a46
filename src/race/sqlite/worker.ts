/** The entry point of a task's thread. Loads the race file and runs the task once per schedule. */
import { parentPort, workerData } from 'node:worker_threads'
import { toInspectable } from '../../core/thrown.ts'
import type { SqliteDatabaseLike } from '../../store/sqlite/sqlite-client.ts'
import { loadRace } from '../load-race.ts'
import { isResponse, toPlainValue, withBody } from '../plain-value.ts'
import { seeded } from '../random.ts'
import { withTaskRetry } from '../remedy/one-transaction.ts'
import { serializeRaceError } from '../serialize-error.ts'
import { Task } from '../task.ts'
import { eventLoopTurn, virtualise } from '../virtual-globals.ts'
import { checkRedirected, redirectSqlite } from '../workers/redirect-sqlite.ts'
import { DRIVERS, loadSqliteClass } from './detect-driver.ts'
import { StatementGate } from './gate.ts'
import { sqliteOf } from './handle.ts'
import { type FromSqliteThread, isRefused, type SqliteThreadStart, type ToSqliteThread } from './protocol.ts'

const start = workerData as SqliteThreadStart
const post = (message: FromSqliteThread): void => parentPort?.postMessage(message)

/** After this many event loop turns without pending work, the task is reported as idle. */
const IDLE_TURNS = 8

/** Counts the calls of `report`. A new call stops the previous call. */
let reports = 0
/** How often this thread has waited for the scheduler. After each wait, it must report its state again. */
let stops = 0

let task = new Task(start.task, start.index, Math.random, Date.now())

try {
  await serve()
} catch (error) {
  post({ kind: 'failed', error: serializeRaceError(error) })
}

async function serve(): Promise<void> {
  const { rewriter, redirect, module } = start
  const refuse = (error: unknown): void => post({ kind: 'uncontrolled', error: serializeRaceError(error) })
  if (redirect !== undefined) redirectSqlite(redirect, module, refuse)
  const check =
    redirect &&
    ((db: SqliteDatabaseLike): void => {
      try {
        checkRedirected(db, redirect)
      } catch (error) {
        refuse(error)
        throw error
      }
    })
  const gate = new StatementGate({ post, wait: waitForSignal, ...(check && { check }) }, rewriter)
  patchDrivers(gate, module)
  virtualise()
  const race = await loadRace(module, start.race)
  const body = race.definition.tasks[start.task] as () => unknown
  // The store may come from a compatible driver that is not in `DRIVERS`.
  if (typeof race.definition.store === 'object') {
    const sqlite = sqliteOf(race)?.open()
    if (sqlite !== undefined) {
      gate.patch(sqlite.handle)
      check?.(sqlite.handle)
    }
    sqlite?.close()
  }
  const whole = rewriter.whole === undefined ? body : () => gate.inOneTransaction(body)
  const treated = rewriter.again ? withTaskRetry(whole, isRefused) : whole
  // An unhandled rejection fails the task, as it does on the main thread.
  process.on('unhandledRejection', (error) => {
    task.escaped ??= { error: toInspectable(error) }
  })
  parentPort?.on('message', (message: ToSqliteThread) => {
    if (message.kind === 'reset') {
      gate.reset()
      post({ kind: 'reset' })
      return
    }
    if (message.kind === 'run') {
      gate.open(message.shiftsIds)
      task = new Task(start.task, start.index, seeded(message.seed * 31 + start.index), start.times[1] ?? 0)
      task.run(() => withBody(treated))
    } else {
      readTimes()
      const [timer] = task.pending.splice(message.at, 1)
      timer?.resolve(undefined)
    }
    report().catch((error: unknown) => post({ kind: 'uncontrolled', error: serializeRaceError(error) }))
  })
  post({ kind: 'ready' })
}

/**
 * Patches all installed drivers. Call this before the race file prepares any statement.
 *
 * Node's warning "SQLite is an experimental feature" is suppressed here. Users of node:sqlite already get it
 * from the main thread.
 */
function patchDrivers(gate: StatementGate, module: string): void {
  const { emitWarning } = process
  process.emitWarning = () => {}
  for (const name of DRIVERS) {
    try {
      const handle = new (loadSqliteClass(name, module))(':memory:')
      gate.patch(handle)
      handle.close()
    } catch {
      // The driver is not installed, or does not support this version of Node.
    }
  }
  process.emitWarning = emitWarning
}

/**
 * Notifies the scheduler when the task ends or becomes idle. An outside event may wake an idle task, so the
 * loop keeps watching a task that has no timers.
 */
async function report(): Promise<void> {
  reports += 1
  const mine = reports
  let reportedAtStop: number | undefined
  for (let idle = 0; ; idle += 1) {
    await eventLoopTurn()
    if (reports !== mine) return
    const { pending } = task
    const stray = task.uncontrolledCall()
    if (stray !== undefined) throw stray
    if (task.ended !== undefined) {
      const ended = task.escaped ?? task.ended
      post(
        'error' in ended ? { kind: 'threw', error: serializeRaceError(ended.error) } : endedWith(ended.value),
      )
      return
    }
    if (task.workInFlight() !== undefined) idle = 0
    else if (pending.length > 0 || (idle > IDLE_TURNS && reportedAtStop !== stops)) {
      reportedAtStop = stops
      post({
        kind: 'idle',
        timers: pending.map(({ text, dueMs = 0, again = false }) => ({ text, dueMs, again })),
        eventSource: task.eventSource && serializeRaceError(task.eventSource),
      })
      if (pending.length > 0) return
    }
  }
}

/** Puts the task's return value in a message. Falls back to plain data if the value cannot be cloned. */
function endedWith(value: unknown): FromSqliteThread {
  try {
    return { kind: 'ended', value: isResponse(value) ? toPlainValue(value) : structuredClone(value) }
  } catch {
    return { kind: 'ended', value: toPlainValue(value) }
  }
}

function readTimes(): void {
  const [virtualMs = 0, clockMs = 0] = start.times
  Object.assign(task, { virtualMs, clockMs })
}

function waitForSignal(): number {
  stops += 1
  for (;;) {
    const signal = Atomics.exchange(start.signal, 0, 0)
    if (signal !== 0) {
      readTimes()
      return signal
    }
    Atomics.wait(start.signal, 0, 0)
  }
}
