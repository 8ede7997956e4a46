/**
 * Cleans up after an interrupted test run. SIGKILL skips exit hooks, so this is a separate process.
 * It waits until its standard input closes, which happens when the main process exits for any reason.
 *
 * The argument is the run's folder. A process belongs to the run if that path appears in its environment or
 * working directory. This also finds orphaned processes. The guard reads /proc, so it works on Linux only.
 */
import { spawnSync } from 'node:child_process'
import { readdirSync, readFileSync, readlinkSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'

/** Try SIGINT this many times before SIGKILL, so that PostgreSQL can release its shared memory. */
const SIGINT_ATTEMPTS = 60
const ATTEMPTS_MAX = 600

const folder = process.argv[2]
await new Promise((resolve) => process.stdin.once('close', resolve).resume())
for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
  const left = readdirSync('/proc').filter(belongsToRun)
  if (left.length === 0) break
  for (const pid of left) end(Number(pid), attempt < SIGINT_ATTEMPTS ? 'SIGINT' : 'SIGKILL')
  await sleep(50)
}
for (const [program, ...args] of undoCommands()) spawnSync(program, args)
rmSync(folder, { recursive: true, force: true, maxRetries: 5 })

function belongsToRun(pid) {
  if (!/^\d+$/.test(pid) || Number(pid) === process.pid) return false
  try {
    return (
      readFileSync(`/proc/${pid}/environ`, 'latin1').includes(folder) ||
      readlinkSync(`/proc/${pid}/cwd`).startsWith(folder)
    )
  } catch {
    return false // the process has ended or belongs to another user
  }
}

function end(pid, signal) {
  try {
    process.kill(pid, signal)
  } catch {
    // the process has ended
  }
}

/** Reads the cleanup commands that `undoIfInterrupted` registered, one JSON array per line. */
function undoCommands() {
  try {
    return readFileSync(join(folder, 'undo'), 'utf8')
      .split('\n')
      .filter((line) => line !== '')
      .map((line) => JSON.parse(line))
  } catch {
    return [] // the run has cleaned up, or had nothing to undo
  }
}
