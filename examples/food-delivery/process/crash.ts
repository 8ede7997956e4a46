import { writeSync } from 'node:fs'

/** On Windows, a process that kills itself ends with the exit code 1 and no signal. This line tells that from a failure. */
export const CRASH_NOTE = 'crashing on purpose\n'

/** Kills this process. Blocks the thread, so that no more code runs before the signal arrives. */
export function crash(): never {
  writeSync(2, CRASH_NOTE)
  process.kill(process.pid, 'SIGKILL')
  for (;;) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0)
}
