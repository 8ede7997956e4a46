/** Loads holdfast.config.ts, whose default export is the application's worker. */

import { existsSync } from 'node:fs'
import { closeAll, INTERNALS, type Internals } from '../api/internals.ts'
import type { Worker } from '../api/worker.ts'
import { SHARDS } from '../core/validation/private-keys.ts'
import type { ShardsWorker } from '../shards/shards-worker.ts'
import type { StoreSet } from '../shards/store-set.ts'
import type { Store } from '../store/store.ts'
import { usageError } from './cli-error.ts'
import { type Invocation, type OptionSpec, textValue } from './command.ts'
import { importModule } from './loader/import-module.ts'
import { loadEnvFile } from './read-text.ts'

export const CONFIG_OPTION: OptionSpec = {
  type: 'string',
  value: 'FILE',
  summary: 'the module that exports the worker; default: holdfast.config.ts, .mts, .js or .mjs',
}

export interface Config {
  readonly file: string
  readonly worker: Worker | ShardsWorker
  /** Exactly one of `internals` and `shards` is set. */
  readonly internals: Internals | undefined
  readonly shards: StoreSet | undefined
}

export interface ConfiguredStore {
  readonly file: string
  readonly store: Store
  readonly shard?: { readonly name: string; readonly set: StoreSet }
}

export const NEEDS_SHARDS = '--shard needs a holdfast.config.ts that exports the worker of createShards'

/** Returns the stores of the file, or the one that --shard names. */
export async function selectedStores(
  invocation: Invocation,
  { file, internals, shards: set }: Config,
  isMigrating = false,
): Promise<ConfiguredStore[]> {
  const wanted = textValue(invocation, 'shard')
  if (set === undefined) {
    if (wanted !== undefined) throw usageError(NEEDS_SHARDS)
    return [{ file, store: (internals as Internals).store }]
  }
  await set.open(isMigrating)
  const members = wanted === undefined ? set.inOrder() : [set.named('--shard', wanted)]
  return members.map(({ name, internals: { store } }) => ({ file, store, shard: { name, set } }))
}

export async function selectedStore(invocation: Invocation, config: Config): Promise<ConfiguredStore> {
  const stores = await selectedStores(invocation, config)
  if (stores.length === 1) return stores[0] as ConfiguredStore
  throw usageError(`choose a store with --shard: ${stores.map(({ shard }) => shard?.name).join(', ')}`)
}

export function findConfig(invocation: Invocation): string | undefined {
  const names = ['ts', 'mts', 'js', 'mjs'].map((end) => `holdfast.config.${end}`)
  return textValue(invocation, 'config') ?? names.find(existsSync)
}

/**
 * Loads `.env` and the file, calls `use`, and stops the application's workers. Existing environment variables
 * take precedence over `.env`.
 * @throws CliError if the file cannot be loaded or does not export a worker
 */
export async function withConfig<T>(file: string, use: (config: Config) => Promise<T>): Promise<T> {
  loadEnvFile()
  const { default: exported } = await importModule(file)
  // TypeScript that runs as CommonJS has its default export one level deeper.
  const worker = ((exported as { default?: unknown } | undefined)?.default ?? exported) as Worker &
    ShardsWorker
  const internals = worker?.[INTERNALS]
  const shards = worker?.[SHARDS]
  if ((internals ?? shards) === undefined || typeof worker.drain !== 'function')
    throw usageError(`${file} must end with: export default hf.worker([…])`)
  try {
    return await use({ file, worker, internals, shards })
  } finally {
    await (shards?.close() ?? closeAll(internals))
  }
}
