/**
 * Stops the test process for 3 s at random, as a busy machine does. A test that fails because of that waits for the wrong thing,
 * or needs `standingClock`.
 */
import { spawn } from 'node:child_process'
import { afterAll } from 'vitest'

/** The process runs for 0.2 to 3 s between two stalls. The loop ends with the process. */
const LOOP = `while sleep "$((RANDOM % 3)).$((2 + RANDOM % 8))" && kill -STOP ${process.pid}; do sleep 3; kill -CONT ${process.pid}; done`

const stalling = spawn('bash', ['-c', LOOP], { stdio: 'ignore' })
afterAll(() => void stalling.kill('SIGKILL'))
