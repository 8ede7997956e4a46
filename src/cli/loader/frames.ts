import { usersFrames } from '../../core/diagnostics/users-frames.ts'

/** Returns the stack frames of an error that are in the user's own files. */
export function framesOf(error: unknown): string[] {
  return usersFrames(error).map(({ text }) => text)
}
