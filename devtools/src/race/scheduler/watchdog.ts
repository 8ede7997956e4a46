/**
 * Detects a task that blocks the event loop, for example with an endless loop. A timer in the same event loop
 * would never fire, so the watchdog runs in its own thread. See devtools/docs/design/race-tasks-that-spin.md.
 */

import { url as debuggedAt } from 'node:inspector'
import { Worker } from 'node:worker_threads'
import { HoldfastError } from 'holdfast/internal'
import { BEATS, LIMIT_MS, TASK, type WatchdogTexts, type WatchedRaces } from './watchdog-protocol.ts'

/** The default for `spinTimeoutMs`: long enough for real computations and short enough for a CI job. */
export const SPIN_MS = 30_000

interface WatchdogTarget {
  readonly race: string
  readonly names: readonly string[]
  readonly limitMs: number
}

const cells = new Int32Array(new SharedArrayBuffer(12))
let thread: Worker | undefined
let watched: WatchdogTarget | undefined
/** Formats the error before the process is killed. Undefined if the watchdog must not kill this process. */
let formatFatalError: ((error: HoldfastError<'RACE_SPINNING'>) => WatchdogTexts) | undefined
const children = new Set<number>()

/** Lets the watchdog print an error and kill this process. Call it only in a process that Holdfast owns. */
export function exitIfEventLoopBlocks(
  format: (error: HoldfastError<'RACE_SPINNING'>) => WatchdogTexts,
): void {
  formatFatalError = format
}

/** Makes the watchdog stop this child before it kills the process. Call the returned function to cancel. */
export function endsWithThisProcess(pid: number): () => void {
  children.add(pid)
  return () => children.delete(pid)
}

/** Signals that the event loop is alive. It is called on every turn, so it must be cheap. */
export function watchdogHeartbeat(): void {
  Atomics.add(cells, BEATS, 1)
}

/** Records which task is about to run, so that the watchdog can name it. */
export function setRunningTask(index: number): void {
  Atomics.store(cells, TASK, index + 1)
}

/**
 * Enables the watchdog until the returned function is called. The caller must call `watchdogHeartbeat`
 * regularly. Does nothing under a debugger, because breakpoints stop the event loop.
 */
export function watchSpinning(target: WatchdogTarget): () => void {
  if (debuggedAt() !== undefined) return () => {}
  thread ??= startThread()
  const { race, names, limitMs } = target
  if (watched?.race !== race || watched.names !== names) {
    const texts = ['the file, `setup` or `invariant`', ...names.map((name) => `task ${name}`)].map((what) =>
      textsOf(`race "${race}": ${what} has blocked the event loop for ${limitMs} ms`),
    )
    thread.postMessage({
      texts,
      ends: formatFatalError !== undefined,
      children: [...children],
    } satisfies WatchedRaces)
  }
  watched = target
  Atomics.store(cells, TASK, 0)
  Atomics.store(cells, LIMIT_MS, Math.ceil(limitMs))
  return () => void Atomics.store(cells, LIMIT_MS, 0)
}

function textsOf(message: string): WatchdogTexts {
  if (formatFatalError !== undefined)
    return formatFatalError(new HoldfastError('RACE_SPINNING', { reason: message }))
  return { error: `holdfast: ${message}; stop the process manually if it hangs\n`, output: '' }
}

/** Enables the watchdog while `load` imports a race file. */
export async function watchLoading<T>(path: string, load: () => Promise<T>, limitMs = SPIN_MS): Promise<T> {
  const beats = setInterval(watchdogHeartbeat, 50).unref()
  const unwatch = watchSpinning({ race: path, names: [], limitMs })
  try {
    return await load()
  } finally {
    unwatch()
    clearInterval(beats)
  }
}

function startThread(): Worker {
  const file = import.meta.url.endsWith('.ts') ? './watchdog-thread.ts' : './watchdog-thread.js'
  const started = new Worker(new URL(file, import.meta.url), { workerData: { cells }, execArgv: [] })
  started.on('error', (error: Error) =>
    process.emitWarning(
      `the watchdog failed, so endless loops in tasks will not be detected: ${error.message}`,
    ),
  )
  started.unref()
  return started
}
