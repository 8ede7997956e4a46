import type { Race } from './race.ts'

/** Returns the races in a module's default export (a race or an array). Returns [] for any other export. */
export function exportedRaces(module: { readonly default?: unknown }): readonly Race[] {
  // If the file was compiled to CommonJS, its default export is nested in a second `default`.
  const given = (module.default as { default?: unknown } | undefined)?.default ?? module.default
  const races = [given].flat() as (Race | undefined)[]
  return races.some((race) => race?.definition?.tasks === undefined) ? [] : (races as Race[])
}
