import { WORK } from '../../api/internals.ts'
import { DEFINITIONS, SHARDS } from '../../core/validation/private-keys.ts'
import type { StoreSet } from '../../shards/store-set.ts'
import type { ResolvedDefinition } from '../../work/definition/definition.ts'
import { usageError } from '../cli-error.ts'
import { importModule } from '../loader/import-module.ts'

/**
 * Returns the sagas that a user's module exports, by themselves or in a worker. For a result of `createShards` or its worker, these are the sagas
 * of the store `shard`, or else of the home store. Throws if the module cannot be imported or has no sagas.
 */
export async function loadSagas(path: string, shard: string | undefined): Promise<ResolvedDefinition[]> {
  const values = exportsOf(await importModule(path))
  const set: StoreSet | undefined = values.find((value) => value?.[SHARDS]?.members)?.[SHARDS]
  if (set !== undefined) {
    const { home } = await set.open()
    values.push(...set.named('--shard', shard ?? home).shard.work)
  }
  const definitions: ResolvedDefinition[] = values
    .flatMap((value) => value?.[DEFINITIONS] ?? value?.[WORK])
    .flatMap((work) => work?.definition ?? [])
  if (definitions.length === 0)
    throw usageError(
      `${path} exports no saga; if NestJS providers hold your sagas, call checkUpgrade in a script that starts no worker ` +
        '(see docs/your-stack/nestjs.md#check-an-upgrade)',
    )
  return [...new Map(definitions.map((definition) => [definition.name, definition])).values()]
}

// biome-ignore lint/suspicious/noExplicitAny: a user's module can export anything
function exportsOf(module: Record<string, unknown>): any[] {
  // The exports of a CommonJS module may appear under `default`.
  return [module, module.default ?? {}].flatMap((exported) => Object.values(exported).flat())
}
