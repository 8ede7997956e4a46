/**
 * Preloaded into the examples, to imitate Windows on another system:
 * - Sending a signal that Windows lacks throws.
 * - A process that kills itself ends with the exit code 1, and its parent sees no signal.
 * - The examples' code sees the platform `win32`. Other code sees the real one, because it must load its binaries.
 */
const { ChildProcess } = require('node:child_process')

const SIGNALS = [undefined, 0, 'SIGINT', 'SIGQUIT', 'SIGTERM', 'SIGKILL']

function check(signal) {
  if (!SIGNALS.includes(signal)) throw new TypeError(`Unknown signal: ${signal}`)
}

const killProcess = process.kill
process.kill = (pid, signal) => {
  check(signal)
  if (pid === process.pid && signal !== 0) process.reallyExit(1)
  return killProcess(pid, signal)
}

const killChild = ChildProcess.prototype.kill
ChildProcess.prototype.kill = function kill(signal) {
  check(signal)
  return killChild.call(this, signal)
}

const { platform } = process
Object.defineProperty(process, 'platform', {
  get: () => (new Error().stack.split('\n')[2]?.includes('/out/examples/') ? 'win32' : platform),
})
