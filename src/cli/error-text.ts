import { type ErrorView, isOwnFrame } from '../admin/model/content.ts'
import { indentStoredText } from './terminal-text.ts'

/** Formats a chain of causes with the application's frames, innermost first. */
export function printCauses({ causes }: ErrorView): string[] {
  return causes.flatMap(({ name, code, message, frames }, i) => [
    i === 0 ? 'error' : 'wrapped in',
    ...indentStoredText(`${name}${code === null ? '' : ` (${code})`}: ${message}`),
    ...frames.filter((frame) => !isOwnFrame(frame)).map((frame) => `    at ${frame}`),
  ])
}
