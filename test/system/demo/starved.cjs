/** Imitates a machine that is too slow for the demo: its services never catch up, and each look at them takes a minute. */
const { ChildProcess } = require('node:child_process')

const now = performance.now.bind(performance)
const { emit } = ChildProcess.prototype
let lostMs = 0

performance.now = () => now() + lostMs
ChildProcess.prototype.emit = function (event, message, ...rest) {
  if (event !== 'message' || message?.kind !== 'in-flight') return emit.call(this, event, message, ...rest)
  lostMs += 60_000
  return emit.call(this, event, { ...message, count: 1 })
}
