/** Imports a user's module without a build step: JavaScript or TypeScript, ES modules or CommonJS. */

import { spawnSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import { errorText } from '../../core/errors/error-text.ts'
import { toInspectable } from '../../core/errors/thrown.ts'
import { CliError, usageError } from '../cli-error.ts'
import { EXIT } from '../command.ts'
import { framesOf } from './frames.ts'
import { registerTsx } from './register-tsx.ts'

/** @throws CliError if the file is missing, throws while loading, or uses TypeScript that cannot be run */
export async function importModule(file: string): Promise<Record<string, unknown>> {
  const path = resolve(file)
  if (!existsSync(path)) throw usageError(`there is no file ${path}`)
  // Node only strips types. The project's `tsx`, if there is one, also supports enums, decorators and CommonJS.
  if (/\.[cm]?ts$/.test(path)) await registerTsx(path)
  return importFile(path)
}

/** Imports the file. If Node's type stripping is not enough to run it, the error recommends `tsx`. */
async function importFile(path: string): Promise<Record<string, unknown>> {
  try {
    return (await import(pathToFileURL(path).href)) as Record<string, unknown>
  } catch (thrown) {
    const cause = toInspectable(thrown)
    const { code, message } = (cause ?? {}) as { code?: string; message?: string }
    if (code === 'ERR_UNSUPPORTED_TYPESCRIPT_SYNTAX') {
      throw unsupported(
        `the file uses TypeScript syntax that Node cannot run (${message}): run "npm install --save-dev tsx"`,
        cause,
      )
    }
    if (/\.ts$/.test(path) && message === 'Cannot use import statement outside a module') {
      throw unsupported(
        `the package of ${path} is "type": "commonjs", and the file uses import: ` +
          'run "npm install --save-dev tsx", or make it "type": "module"',
        cause,
      )
    }
    throw new CliError(
      'MODULE_UNREADABLE',
      EXIT.unreachable,
      `${path} cannot be loaded: ${errorText(cause)}`,
      {
        cause,
        frames: cause instanceof SyntaxError ? locateSyntaxError(path) : framesOf(cause),
      },
    )
  }
}

function unsupported(message: string, cause?: unknown): CliError {
  return new CliError('TYPESCRIPT_UNSUPPORTED', EXIT.unreachable, message, { cause })
}

/**
 * Finds the line of a syntax error with `node --check`, because the error object does not contain it. Returns
 * an empty array if the error is in an imported file.
 */
function locateSyntaxError(path: string): string[] {
  const { stderr } = spawnSync(process.execPath, ['--check', path], { encoding: 'utf8' })
  const [head = ''] = stderr.split('\n')
  return /:\d+$/.test(head) ? [`at ${head}`] : []
}
