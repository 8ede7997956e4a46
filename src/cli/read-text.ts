import { readFileSync } from 'node:fs'
import { errorText } from '../core/errors/error-text.ts'
import { usageError } from './cli-error.ts'

/** @throws CliError */
export function readText(path: string): string {
  try {
    return readFileSync(path, 'utf8')
  } catch (cause) {
    throw usageError(`cannot read ${path}: ${errorText(cause)}`, { cause })
  }
}
