/** Loads holdfast.config.ts, whose default export is the application's worker. */
import { existsSync } from 'node:fs'
import { INTERNALS, type Internals } from '../api/internals.ts'
import type { Worker } from '../api/worker.ts'
import { usageError } from './cli-error.ts'
import { type Invocation, type OptionSpec, textValue } from './command.ts'
import { importModule } from './loader/import-module.ts'

export const CONFIG_OPTION: OptionSpec = {
  type: 'string',
  value: 'FILE',
  summary: 'the module that exports the worker; default: holdfast.config.ts, .mts, .js or .mjs',
}

export interface Config {
  readonly file: string
  readonly worker: Worker
  readonly internals: Internals
}

export function findConfig(invocation: Invocation): string | undefined {
  const names = ['ts', 'mts', 'js', 'mjs'].map((end) => `holdfast.config.${end}`)
  return textValue(invocation, 'config') ?? names.find(existsSync)
}

/**
 * Loads `.env` and the file, calls `use`, and stops the application's workers. Variables of the environment
 * win over `.env`.
 * @throws CliError if the file cannot be loaded or does not export a worker
 */
export async function withConfig<T>(file: string, use: (config: Config) => Promise<T>): Promise<T> {
  if (existsSync('.env')) process.loadEnvFile()
  const { default: exported } = await importModule(file)
  // TypeScript that runs as CommonJS has its default export one level deeper.
  const worker = ((exported as { default?: unknown } | undefined)?.default ?? exported) as Worker
  const internals = worker?.[INTERNALS]
  if (internals === undefined || typeof worker.drain !== 'function')
    throw usageError(`${file} must end with: export default hf.worker([…])`)
  try {
    return await use({ file, worker, internals })
  } finally {
    for (const close of [...internals.closers].reverse()) await close()
    await internals.store.close()
  }
}
