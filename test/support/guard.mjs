/**
 * Cleans up after a test run whose main process was interrupted. SIGKILL leaves no time for hooks, so a second process
 * waits until its standard input closes, which happens when the main process ends for any reason.
 *
 * Argument: the folder of the run. Each process of the run has the folder's path in its environment or works in the folder,
 * even if its own parent has ended. Both are read from /proc, so this works on Linux only.
 */
import { spawnSync } from 'node:child_process'
import { readdirSync, readFileSync, readlinkSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'

/** PostgreSQL removes its shared memory when it is asked to end. What has not ended by the 60th attempt is killed. */
const ASKED_MAX = 60
const ATTEMPTS_MAX = 600

const folder = process.argv[2]
await new Promise((resolve) => process.stdin.once('close', resolve).resume())
for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
  const left = readdirSync('/proc').filter(isOfRun)
  if (left.length === 0) break
  for (const pid of left) end(Number(pid), attempt < ASKED_MAX ? 'SIGINT' : 'SIGKILL')
  await sleep(50)
}
for (const [program, ...args] of undoCommands()) spawnSync(program, args)
rmSync(folder, { recursive: true, force: true, maxRetries: 5 })

function isOfRun(pid) {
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

/** Commands that remove what is neither a process nor a file, one JSON array per line. */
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
