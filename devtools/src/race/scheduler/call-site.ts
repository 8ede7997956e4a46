import { usersFrames } from 'holdfast/internal'

/**
 * The number of stack frames to capture. Node's default of 10 is too low, because frames from the driver and
 * from Node come before the user's code.
 */
const FRAMES = 50

/** Returns an error whose stack trace records where an operation started. */
export function captureCallSite(message: string): Error {
  const { stackTraceLimit } = Error
  Error.stackTraceLimit = FRAMES
  try {
    return new Error(message)
  } finally {
    Error.stackTraceLimit = stackTraceLimit
  }
}

/** Returns `, at FILE:LINE` for the first stack frame in the user's code, or '' if there is no such frame. */
export function callSiteText(began: Error): string {
  const [first] = usersFrames(began)
  return first === undefined ? '' : `, at ${first.file}:${first.line}`
}
