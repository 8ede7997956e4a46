/**
 * A task that never gives the event loop back cannot be stopped by anything in the same event loop, so a thread watches it. See
 * docs/design/0020-a-task-that-spins.md.
 */

import { url as debuggedAt } from 'node:inspector'
import { Worker } from 'node:worker_threads'
import { HoldfastError } from '../core/index.ts'
import { BEATS, LIMIT_MS, TASK, type Texts, type WatchedRaces } from './spin-cells.ts'

/** Long enough for any computation between two statements, short enough for a job of CI. */
export const SPIN_MS = 30_000

export interface Spinnable {
  readonly race: string
  readonly names: readonly string[]
  readonly limitMs: number
}

const cells = new Int32Array(new SharedArrayBuffer(12))
let thread: Worker | undefined
let watched: Spinnable | undefined
/** How the process that is the search's own tells the error before it ends. */
let ending: ((error: HoldfastError<'RACE_SPINNING'>) => Texts) | undefined
const children = new Set<number>()

/** For a process that is the search's own: it is ended if a task spins, after these texts were written. */
export function endWhereItSpins(tell: (error: HoldfastError<'RACE_SPINNING'>) => Texts): void {
  ending = tell
}

/** A process that has to end with this one, until the returned function is called. */
export function endsWithThisProcess(pid: number): () => void {
  children.add(pid)
  return () => children.delete(pid)
}

/** A turn of the event loop. One store, since it stands in every turn of a schedule. */
export function beat(): void {
  Atomics.add(cells, BEATS, 1)
}

/** The JavaScript of this task runs from here on. */
export function runs(index: number): void {
  Atomics.store(cells, TASK, index + 1)
}

/**
 * Watches until the returned function is called; the caller has to `beat` meanwhile. Not under a debugger, where the event loop
 * stops at every breakpoint.
 */
export function watchSpinning(spinnable: Spinnable): () => void {
  if (debuggedAt() !== undefined) return () => {}
  thread ??= startThread()
  const { race, names, limitMs } = spinnable
  if (watched?.race !== race || watched.names !== names) {
    const texts = ['the file, `setup` or `invariant`', ...names.map((name) => `task ${name}`)].map((what) =>
      textsOf(`race "${race}": ${what} has kept the event loop for ${limitMs} ms`),
    )
    thread?.postMessage({ texts, ends: ending !== undefined, children: [...children] } satisfies WatchedRaces)
  }
  watched = spinnable
  Atomics.store(cells, TASK, 0)
  Atomics.store(cells, LIMIT_MS, Math.ceil(limitMs))
  return () => void Atomics.store(cells, LIMIT_MS, 0)
}

function textsOf(message: string): Texts {
  if (ending !== undefined) return ending(new HoldfastError('RACE_SPINNING', { reason: message }))
  return { error: `holdfast: ${message}; it cannot be stopped from here\n`, output: '' }
}

/** The same around the loading of the file that exports the race. */
export async function watchLoading<T>(path: string, load: () => Promise<T>, limitMs = SPIN_MS): Promise<T> {
  const beats = setInterval(beat, 50).unref()
  const unwatch = watchSpinning({ race: path, names: [], limitMs })
  try {
    return await load()
  } finally {
    unwatch()
    clearInterval(beats)
  }
}

/** Undefined if this is the source and Node does not run it: the library's own tests watch the build. */
function startThread(): Worker | undefined {
  const isSource = import.meta.url.endsWith('.ts')
  if (isSource && !(process.features as { typescript?: unknown }).typescript) return undefined
  const file = isSource ? './spin-thread.ts' : './spin-thread.js'
  const started = new Worker(new URL(file, import.meta.url), { workerData: { cells }, execArgv: [] })
  started.on('error', (error) => process.emitWarning(`tasks that spin are not seen: ${error.message}`))
  started.unref()
  return started
}
