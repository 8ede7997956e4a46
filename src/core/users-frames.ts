import { fileURLToPath } from 'node:url'

interface UsersFrame {
  /** The line of the stack trace, without indentation. */
  readonly text: string
  readonly file: string
  readonly line: number
}

const PACKAGE_ROOT = fileURLToPath(new URL('..', import.meta.url))

/** Returns the frames in the user's code, innermost first. Omits Node, Holdfast and other dependencies. */
export function usersFrames(stack: string): UsersFrame[] {
  return stack.split('\n').flatMap((text) => {
    const [, at = '', line] =
      /^\s*at (?:.*?\(|async )?((?:file:\/\/|\/|[A-Za-z]:[\\/])[^()]*):(\d+):\d+\)?$/.exec(text) ?? []
    const file = at.startsWith('file:') ? fileURLToPath(at) : at
    if (file === '' || file.startsWith(PACKAGE_ROOT) || /[\\/]node_modules[\\/]/.test(file)) return []
    return [{ text: text.trim(), file, line: Number(line) }]
  })
}
