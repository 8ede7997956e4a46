/** The watchdog thread. It polls a shared counter to detect that the tasks' event loop is stuck. */
import { writeSync } from 'node:fs'
import { parentPort, workerData } from 'node:worker_threads'
import { BEATS, LIMIT_MS, SPIN_SIGNAL, TASK, type WatchedRaces } from './watchdog-protocol.ts'

const { cells } = workerData as { readonly cells: Int32Array }

const POLL_MS = 100

let watched: WatchedRaces | undefined
parentPort?.on('message', (message: WatchedRaces) => {
  watched = message
})

let beats = -1
/** How long the event loop has been stuck. It counts polls, so it pauses while the process is suspended. */
let stuckMs = 0
let isReported = false

setInterval(() => {
  const limitMs = Atomics.load(cells, LIMIT_MS)
  const now = Atomics.load(cells, BEATS)
  if (limitMs === 0 || now !== beats) {
    beats = now
    stuckMs = 0
    isReported = false
    return
  }
  stuckMs += POLL_MS
  if (stuckMs < limitMs || isReported) return
  isReported = true
  if (watched !== undefined) reportAndKill(watched)
}, POLL_MS)

function reportAndKill({ texts, ends, children }: WatchedRaces): void {
  const text = texts[Atomics.load(cells, TASK)] ?? texts[0]
  if (text !== undefined) writeSync(2, text.error)
  if (!ends) return
  if (text !== undefined && text.output !== '') writeSync(1, text.output)
  // The main thread is stuck, so it cannot clean up or exit by itself.
  for (const child of children) kill(child, 'SIGQUIT')
  kill(process.pid, SPIN_SIGNAL)
}

function kill(pid: number, signal: NodeJS.Signals): void {
  try {
    process.kill(pid, signal)
  } catch {
    // The process has already exited.
  }
}
