import { WORK } from '../../api/internals.ts'
import type { AnySaga } from '../../workflows/saga/definition.ts'
import { usageError } from '../cli-error.ts'
import { importModule } from '../loader/import-module.ts'

/** Returns the sagas that a user's module exports. Throws if it cannot be imported or has no sagas. */
export async function loadSagas(path: string): Promise<AnySaga[]> {
  const sagas = sagasOf(await importModule(path))
  if (sagas.length === 0) throw usageError(`${path} exports no saga`)
  return sagas
}

function sagasOf(module: Record<string, unknown>): AnySaga[] {
  const sagas: AnySaga[] = exportsOf(module).flatMap((value) => value?.[WORK]?.saga ?? [])
  return [...new Map(sagas.map((saga) => [saga.name, saga])).values()]
}

// biome-ignore lint/suspicious/noExplicitAny: a user's module can export anything
function exportsOf(module: Record<string, unknown>): any[] {
  // The exports of a CommonJS module may appear under `default`.
  return [module, module.default ?? {}].flatMap((exported) => Object.values(exported).flat())
}
