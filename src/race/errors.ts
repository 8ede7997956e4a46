import { usersFrames } from '../core/users-frames.ts'

/** Frames of an error that says where something began: the driver's and Node's own come first, and fill the usual ten. */
const FRAMES = 50

/** An error for the stack of who calls. */
export function beginning(message: string): Error {
  const { stackTraceLimit } = Error
  Error.stackTraceLimit = FRAMES
  try {
    return new Error(message)
  } finally {
    Error.stackTraceLimit = stackTraceLimit
  }
}

/** `, at FILE:LINE` of the user's code; empty where the stack has none. */
export function placeOf({ stack = '' }: Error): string {
  const [first] = usersFrames(stack)
  return first === undefined ? '' : `, at ${first.file}:${first.line}`
}
