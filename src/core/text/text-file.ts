import { readFileSync } from 'node:fs'

/** Reads a UTF-8 file that a user has written. `TextDecoder` drops the byte-order mark that editors on Windows add. */
export function readTextFile(path: string): string {
  return new TextDecoder().decode(readFileSync(path))
}
