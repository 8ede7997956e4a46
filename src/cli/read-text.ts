import { existsSync } from 'node:fs'
import { parseEnv } from 'node:util'
import { errorText } from '../core/errors/error-text.ts'
import { readTextFile } from '../core/text/text-file.ts'
import { usageError } from './cli-error.ts'

/** @throws CliError */
export function readText(path: string): string {
  try {
    return readTextFile(path)
  } catch (cause) {
    throw usageError(`cannot read ${path}: ${errorText(cause)}`, { cause })
  }
}

/**
 * Returns the variables of `.env` in the current folder, if it exists.
 * @throws CliError
 */
export function readEnvFile(): NodeJS.Dict<string> {
  return existsSync('.env') ? (parseEnv(readText('.env')) as NodeJS.Dict<string>) : {}
}

/**
 * Sets the variables of `.env` that the environment lacks. `process.loadEnvFile` would treat a byte-order mark as
 * part of the first name.
 * @throws CliError
 */
export function loadEnvFile(): void {
  for (const [name, value] of Object.entries(readEnvFile())) process.env[name] ??= value
}
